package outcome

import (
	"errors"
	"io"
)

// output is a command's standard output.
type output struct {
	to     io.Writer
	record *Record
}

// Output returns w as the command's output. A failed write then fails the command, even if the
// code that prints ignores it.
func (r *Record) Output(w io.Writer) io.Writer { return output{w, r} }

func (o output) Write(p []byte) (int, error) {
	n, err := o.to.Write(p)
	if err != nil {
		o.record.mu.Lock()
		defer o.record.mu.Unlock()
		if o.record.lost == nil {
			o.record.lost = err
		}
		return n, o.record.lost
	}
	return n, nil
}

// Direct returns the writer behind one from Output, and any other as it is.
func Direct(w io.Writer) io.Writer {
	if o, ok := w.(output); ok {
		return o.to
	}
	return w
}

// IsLostOutput reports whether err is due to a failed write of the output. Judge then takes the
// command's work for complete, so one that stops early must wrap err with a next step.
func (r *Record) IsLostOutput(err error) bool { return err != nil && errors.Is(err, r.lostOutput()) }

func (r *Record) lostOutput() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost
}
