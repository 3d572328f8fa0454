package failpoint

import "context"

var (
	// OnRequest decides the result of Request.
	OnRequest func(ctx context.Context, answered bool) error
	// OnWrite decides the result of Write.
	OnWrite func(path string) error
)

// Request is passed before a client sends a request, and again once a write is answered.
func Request(ctx context.Context, answered bool) error {
	if OnRequest == nil {
		return nil
	}
	return OnRequest(ctx, answered)
}

// Write is passed at each step in writing a file, except where a storage.FS can fail it.
func Write(path string) error {
	if OnWrite == nil {
		return nil
	}
	return OnWrite(path)
}
