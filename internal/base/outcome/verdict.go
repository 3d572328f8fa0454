package outcome

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
)

// Exit codes.
const (
	ExitDone    = 0 // the command succeeded
	ExitFailed  = 1 // it failed, and changed nothing. A server also exits with it when it fails while serving, and `lock` when its command fails or it loses the lock
	ExitUsage   = 2 // the command line was wrong, and nothing has changed
	ExitUnknown = 3 // the outcome is unknown, or the command failed after it had changed the cluster or a file, if only in printing its answer. The error says which
	ExitBad     = 4 // a check ran, and has printed the problem that it found, as in `status`, `verify` or `sim`
)

var (
	// ErrBad ends a command whose answer, already printed, is bad.
	ErrBad = errors.New("the answer is bad")
	// ErrIncomplete is within an error that says that its operation took effect.
	ErrIncomplete = errors.New("incomplete answer")
	// ErrWithdrawn is within an error that says that its operation was approved, and then cancelled without
	// effect. The approval still counts as a change of the cluster, which keeps it in its history.
	ErrWithdrawn = errors.New("cancelled after its approval")
)

// Verdict is how a command has ended. Its JSON form is that of a command's error.
type Verdict struct {
	Code    int    `json:"-"`
	Cause   string `json:"error"`
	Outcome string `json:"outcome"` // usage, not done or unknown; empty if there is no error to print
	Next    string `json:"next"`

	open bool // something may still take effect
}

// Judge returns the verdict on a command that has returned err, which may be nil.
func (r *Record) Judge(err error) Verdict {
	lost := r.lostOutput()
	if err = cmp.Or(err, lost); err == nil {
		return Verdict{Code: ExitDone}
	} else if errors.Is(err, ErrBad) {
		return Verdict{Code: ExitBad}
	}
	v := Verdict{Code: ExitUnknown, Outcome: "unknown", open: r.open.Load() > 0}
	v.Cause, v.Next = explain(err)
	switch changes := r.changes(err); {
	case advice.Unknown(err):
		v.open = !errors.Is(err, ErrIncomplete)
	case changes != nil && r.IsLostOutput(err) && !errors.As(err, new(*advice.Error)):
		v.Cause, v.Next = fmt.Sprintf("the operation took effect, but its answer could not be printed (%v)", lost), "do not repeat the operation"
	case errors.Is(err, ErrWithdrawn) && slices.Equal(changes, []string{theCluster}):
		v.Cause += "; the attempt remains in the cluster's history"
	case changes != nil:
		v.Cause += "; the command had already changed " + strings.Join(changes, ", ")
	case v.open:
	case errors.As(err, new(*advice.UsageError)):
		v.Code, v.Outcome = ExitUsage, "usage"
	default:
		v.Code, v.Outcome = ExitFailed, "not done"
	}
	if v.open && !strings.Contains(v.Cause+v.Next, "may still take effect") {
		v.Cause += "; what was sent may have taken effect or may still take effect"
	}
	return v
}

// explain is advice.Split that also knows the next step after common errors of files.
func explain(err error) (cause, next string) {
	switch cause, next = advice.Split(err); {
	case errors.As(err, new(*advice.UsageError)), errors.As(err, new(*advice.Error)):
	case errors.As(err, new(input.LimitError)):
		next = "check that this is the right file"
	case errors.Is(err, fs.ErrNotExist):
		next = "check the path"
	case errors.Is(err, fs.ErrPermission):
		next = "check the owner and mode of the file"
	}
	return cause, next
}

// Report prints the verdict's error, if it has one, and returns the exit code. oneLine makes
// untrusted text safe for a terminal. There is nowhere to report a failure of w.
func (v Verdict) Report(w io.Writer, command string, asJSON bool, oneLine func(string) string) int {
	v.Cause, v.Next = oneLine(v.Cause), oneLine(v.Next)
	switch {
	case v.Outcome == "":
	case asJSON:
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		_ = e.Encode(v)
	case v.open:
		_, _ = fmt.Fprintf(w, "%s: outcome unknown: %s\n", command, advice.Join(v.Cause, v.Next))
	default:
		_, _ = fmt.Fprintf(w, "%s: %s\n", command, advice.Join(v.Cause, v.Next))
	}
	return v.Code
}
