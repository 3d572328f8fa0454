package contract

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/tagma-db/tagma/machine"
)

// answer holds the results of any method.
type answer struct {
	result []byte
	key    []byte // of Tombstone
	number uint64 // a version or a time
	ok     bool
}

// method is a way to call a machine.
type method struct {
	name   string
	writes bool // it may write
	copies bool // its result must alias neither the rows nor the operation
	// invoke reports false if the machine lacks the method.
	invoke func(machine.Machine, machine.Rows, machine.Call) (answer, bool)
	// show describes its answer.
	show func(answer) string
	// argument describes what it is called with; nil stands for the operation, if there is one.
	argument func(machine.Call) string
}

// on adapts a function of one optional interface to method.invoke.
func on[M machine.Machine](f func(M, machine.Rows, machine.Call) answer) func(machine.Machine, machine.Rows, machine.Call) (answer, bool) {
	return func(m machine.Machine, rows machine.Rows, call machine.Call) (answer, bool) {
		if m, has := m.(M); has {
			return f(m, rows, call), true
		}
		return answer{}, false
	}
}

// publisherAt returns a machine as a Publisher, if it is one under the call's version of its logic.
func publisherAt(m machine.Machine, call machine.Call) (machine.Publisher, bool) {
	p, ok := m.(machine.Publisher)
	return p, ok && call.MachineVersion >= p.EventLog().Since
}

func showOK(a answer) string     { return strconv.FormatBool(a.ok) }
func showNumber(a answer) string { return strconv.FormatUint(a.number, 10) }

var (
	execute = &method{name: "Execute", writes: true, copies: true,
		invoke: on(func(m machine.Machine, rows machine.Rows, call machine.Call) answer {
			if _, leased := m.(machine.Leased); !leased {
				call.LeaseLag = 0
			}
			call.Time += call.LeaseLag // the time of a step is that of Due and Expire
			return answer{result: m.Execute(rows, call)}
		})}
	read = &method{name: "Read", copies: true,
		show: func(a answer) string { return fmt.Sprintf("version %d and ok %t", a.number, a.ok) },
		invoke: on(func(m machine.Reader, rows machine.Rows, call machine.Call) answer {
			if result, version, ok := m.Read(rows, call); ok {
				return answer{result: result, number: version, ok: true}
			}
			return answer{}
		})}
	version = &method{name: "Version", show: showNumber,
		invoke: on(func(m machine.Reader, rows machine.Rows, _ machine.Call) answer {
			return answer{number: m.Version(rows)}
		})}
	// A machine without timers has nothing due, which two releases must agree on too.
	due = &method{name: "Due", show: showNumber,
		invoke: on(func(m machine.Machine, rows machine.Rows, _ machine.Call) (a answer) {
			if m, timed := m.(machine.Timed); timed {
				a.number = uint64(m.Due(rows))
			}
			return a
		})}
	expire = &method{name: "Expire", writes: true,
		argument: func(call machine.Call) string { return strconv.FormatInt(call.Time, 10) },
		invoke: on(func(m machine.Timed, rows machine.Rows, call machine.Call) answer {
			m.Expire(rows, call.Time)
			return answer{}
		})}
	grows = &method{name: "Grows", show: showOK,
		invoke: on(func(m machine.Saver, _ machine.Rows, call machine.Call) answer { return answer{ok: m.Grows(call.Op)} })}
	tells = &method{name: "Tells", show: showOK,
		invoke: on(func(m machine.Saver, _ machine.Rows, call machine.Call) answer { return answer{ok: m.Tells(call.Op)} })}
	isLogin = &method{name: "IsLogin", show: showOK,
		invoke: on(func(m machine.Authenticator, _ machine.Rows, call machine.Call) answer {
			return answer{ok: m.IsLogin(call.Op)}
		})}
	mayProve = &method{name: "MayProve", show: showOK,
		invoke: on(func(m machine.ProofGuard, rows machine.Rows, call machine.Call) answer {
			refusal, ok := m.MayProve(rows, call)
			return answer{result: refusal, ok: ok}
		})}
	// Replicas answer followers in the order too, so two releases must agree on whether there is a log, and where.
	eventLog = &method{name: "EventLog",
		show: func(a answer) string {
			if !a.ok {
				return "no log in force"
			}
			return "a log with the prefix " + quote(a.key)
		},
		invoke: on(func(m machine.Machine, _ machine.Rows, call machine.Call) answer {
			if p, ok := publisherAt(m, call); ok {
				return answer{key: []byte{p.EventLog().Prefix}, ok: true}
			}
			return answer{}
		})}
	// mayFollow takes the topic from Call.Op.
	mayFollow = &method{name: "MayFollow", show: showOK,
		invoke: on(func(m machine.Publisher, rows machine.Rows, call machine.Call) answer {
			topic := string(call.Op)
			call.Op = nil
			return answer{ok: m.MayFollow(rows, call, topic)}
		})}
	tombstone = &method{name: "Tombstone", show: func(a answer) string { return "the key " + quote(a.key) },
		invoke: on(func(m machine.Tombstoner, rows machine.Rows, _ machine.Call) answer {
			key, value := m.Tombstone(rows)
			return answer{key: bytes.Clone(key), result: value}
		})}
	finishRestore = &method{name: "FinishRestore", writes: true,
		invoke: on(func(m machine.Restorer, rows machine.Rows, call machine.Call) answer {
			m.FinishRestore(rows, call)
			return answer{}
		})}
	resetAccess = &method{name: "ResetAccess", writes: true,
		invoke: on(func(m machine.AccessResetter, rows machine.Rows, _ machine.Call) answer {
			m.ResetAccess(rows)
			return answer{}
		})}
	shard = &method{name: "Shard", show: showOK,
		invoke: on(func(m machine.Splitter, rows machine.Rows, _ machine.Call) answer {
			_, ok := m.Shard(rows)
			return answer{ok: ok}
		})}
	children = &method{name: "Children",
		invoke: on(func(m machine.Splitter, rows machine.Rows, _ machine.Call) answer {
			return answer{result: bytes.Join(m.Children(rows), []byte(", "))}
		})}
)

func bump(b machine.Bump) *method {
	return &method{name: "Bump", writes: true, argument: func(machine.Call) string { return fmt.Sprintf("%+v", b) },
		invoke: on(func(m machine.Bumper, rows machine.Rows, _ machine.Call) answer {
			m.Bump(rows, b)
			return answer{}
		})}
}

func restoreRows(backup table) *method {
	return &method{name: "RestoreRow", writes: true,
		invoke: on(func(m machine.Restorer, rows machine.Rows, _ machine.Call) answer {
			for _, r := range backup {
				m.RestoreRow(rows, bytes.Clone(r.key), bytes.Clone(r.value))
			}
			return answer{}
		})}
}

// holds calls an invariant. The result is the text of its error.
func holds(check func(machine.Rows) error) *method {
	return &method{name: "CheckOptions.Invariant",
		invoke: on(func(_ machine.Machine, rows machine.Rows, _ machine.Call) answer {
			if err := check(rows); err != nil {
				return answer{result: []byte(err.Error())}
			}
			return answer{ok: true}
		})}
}
