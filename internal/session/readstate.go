package session

import (
	"fmt"
	"slices"
)

// readState is where a read stands. Most reads go from queued to asked, and end there:
//
//	queued ──► asked ──► awaiting its result
//	  ▲          │          │
//	  └──────────┴──────────┴──► to be ordered ──► ordered
//
// A read returns to the queue for each further question. While the window for long results is full,
// a read that is queued or is to be ordered is held back.
type readState uint8

const (
	readQueued          readState = iota // in Client.unread; it waits for its next question
	readHeldBack                         // likewise, and the window has had no room for it
	readAsked                            // in Client.reads; it waits for answers
	readAwaitingResult                   // likewise; enough answers agree on a digest, and none has the result
	readToOrder                          // in Client.unread; it goes into a request when the window has room
	readHeldBackToOrder                  // likewise, and the window has had no room for it
	readOrdered                          // in Client.queue, in Client.paused or in a request
)

// readTransitions lists the states that may follow each state. A read can end in any.
var readTransitions = [...][]readState{
	readQueued:          {readHeldBack, readAsked, readOrdered},
	readHeldBack:        {readHeldBack, readAsked, readOrdered},
	readAsked:           {readQueued, readAwaitingResult, readToOrder, readOrdered},
	readAwaitingResult:  {readQueued, readToOrder, readOrdered},
	readToOrder:         {readHeldBackToOrder, readOrdered},
	readHeldBackToOrder: {readHeldBackToOrder, readOrdered},
	readOrdered:         {readHeldBackToOrder},
}

// enter changes a read's state, and panics unless readTransitions allows that.
func (d *reading) enter(next readState) {
	if !slices.Contains(readTransitions[d.state], next) {
		panic(fmt.Sprintf("session: a read cannot go from state %d to %d", d.state, next))
	}
	d.state = next
}

// holdBack notes that the window has no room for a read.
func (d *reading) holdBack() {
	if d.state.needsOrder() {
		d.enter(readHeldBackToOrder)
	} else {
		d.enter(readHeldBack)
	}
}

func (s readState) isHeldBack() bool { return s == readHeldBack || s == readHeldBackToOrder }

// needsOrder reports whether the read has given up on unordered answers.
func (s readState) needsOrder() bool { return s >= readToOrder }
