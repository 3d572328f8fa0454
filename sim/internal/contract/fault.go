package contract

import "fmt"

// Package begins the name of each function here, and so marks where the stack of a machine ends.
const Package = "github.com/tagma-db/tagma/sim/internal/contract."

// kind is a class of faults.
type kind struct{ name, advice string }

var (
	wallClock = kind{"use of the wall clock", "Use Call.Time, or the time that Expire is given. In package service, use Tx.Now."}
	mapOrder  = kind{"map order", "Sort the keys of a map before you range over it. Random numbers and goroutines have the same effect."}
	chance    = kind{"state outside the rows, or randomness", "Look for a variable that all instances of the machine share, and for random numbers."}
	memory    = kind{"state outside the rows", "A replica loses such state when it restarts or catches up. Keep it in the rows."}
	ungated   = kind{"a change that no version gates",
		"Keep the old behaviour, and use the new one only from a new Call.MachineVersion on; see machine.Versioned.\n" +
			"In package service, register it on Since(N), test Tx.Version, or give a new field the tag `since:\"N\"`."}
	reclassified = kind{ungated.name, "This method gets no version, so every release must give the same answer for the same bytes."}
	otherLog     = kind{ungated.name, "Set EventLog.Since to the first version that has the log, and never change its Prefix."}
	staleSlice   = kind{"a slice of the rows used too late",
		"Copy it. A slice from Get or First is valid until the next write, and one from a scan until yield returns."}
	aliasing       = kind{"a result that aliases its input", "Return a copy."}
	misuse         = kind{"misuse of the rows or the call", "See the documentation of machine.Rows."}
	panicked       = kind{"a panic", "Any client can send any bytes. Refuse a bad operation in the result."}
	failedHandler  = kind{"a handler that fails", "Its caller learns only service.ErrFailed. To refuse a request, return a service.Error of 1 to 256 bytes."}
	readDiffers    = kind{"a Read that differs from Execute", "A read is ordered if the replicas disagree, so Execute must answer it in the same way."}
	readUnsteady   = kind{"a Read whose ok depends on the rows", "Whether an operation only reads must follow from Call.Op alone."}
	wrongVersion   = kind{"a wrong Version", "Clients compare versions to find the newest answer, so a version must rise with every change and never be used again."}
	stuckDeadline  = kind{"an Expire that leaves its deadline", "Replicas call Expire again for as long as Due is in the past. Delete the deadline or move it on."}
	brokenPromise  = kind{"a broken promise of Saver", "Replicas accept such operations when their disks are full."}
	badTombstone   = kind{"an unstable Tombstone", "Tombstone may read only its own row, and RestoreRow must not change that row."}
	invariant      = kind{"a broken invariant", ""}
	badDeclaration = kind{"a wrong declaration", ""}
)

// writing is the kind of fault of a method that must not write.
func writing(method string) kind {
	return kind{"a " + method + " that writes", "Only Execute, Expire and the methods that restore, bump or reset a keyspace may write."}
}

// Fault is something that is wrong with a machine.
type Fault struct {
	kind kind
	text string
}

func (k kind) fault(format string, args ...any) *Fault {
	return &Fault{k, fmt.Sprintf(format, args...)}
}

// Error names the kind of fault in its first line. The evidence and the advice follow.
func (f *Fault) Error() string {
	text := "found " + f.kind.name + "\n" + f.text
	if f.kind.advice != "" {
		text += "\n" + f.kind.advice
	}
	return text
}

// Catch runs f and returns the fault that ended it, if any. Other panics pass through.
func Catch(f func()) (fault *Fault) {
	defer func() {
		switch v := recover().(type) {
		case nil:
		case *Fault:
			fault = v
		default:
			panic(v)
		}
	}()
	f()
	return nil
}

// shownBytes is how much of a value a message quotes.
const shownBytes = 160

func quote(b []byte) string { return quoteFrom(b, 0) }

// quoteFrom escapes byte by byte, since binary rows are no text in any encoding.
func quoteFrom(b []byte, from int) string {
	to, text := min(len(b), from+shownBytes), []byte{'"'}
	for _, c := range b[from:to] {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			text = fmt.Appendf(text, `\x%02x`, c)
		} else {
			text = append(text, c)
		}
	}
	if to-from < len(b) {
		return fmt.Sprintf(`%s" (bytes %d to %d of %d)`, text, from, to, len(b))
	}
	return string(text) + `"`
}

// quoteBoth quotes two values so that their first difference shows.
func quoteBoth(a, b []byte) (string, string) {
	same := 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	from := 0
	if same >= shownBytes {
		from = same - shownBytes/4
	}
	return quoteFrom(a, from), quoteFrom(b, from)
}
