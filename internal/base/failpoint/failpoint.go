package failpoint

import "context"

var (
	// OnRequest decides the result of Request.
	OnRequest func(ctx context.Context, answered bool) error
	// OnRead decides the result of Read.
	OnRead func(ctx context.Context, keyspace, op []byte) error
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

// Read is passed before a client sends an operation that writes nothing, and before each of an operator's, whose
// queries may be ordered. An error takes the place of the answer.
func Read(ctx context.Context, keyspace, op []byte) error {
	if OnRead == nil {
		return nil
	}
	return OnRead(ctx, keyspace, op)
}

// Write is passed at each step in writing a file, except where a storage.FS can fail it.
func Write(path string) error {
	if OnWrite == nil {
		return nil
	}
	return OnWrite(path)
}
