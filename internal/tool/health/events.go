package health

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Event is an entry of the cluster's history, with printable texts.
type Event struct {
	ID      uint64    `json:"id"`
	Time    time.Time `json:"time"`
	Kind    string    `json:"kind"`
	Text    string    `json:"text"`    // may have several lines
	Refusal string    `json:"refusal"` // why a command had no effect
	Signed  int       `json:"signed"`  // operators who have signed; Signers may list fewer
	Signers []Signer  `json:"signers"`
}

// Signer is an operator.
type Signer struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

// String returns the name or, without one, the start of the key.
func (s Signer) String() string {
	if s.Name == "" {
		return s.Key[:min(len(s.Key), 16)]
	}
	return s.Name
}

// Signers describes operators.
func Signers(operators []directory.Operator) []Signer {
	list := []Signer{}
	for _, o := range operators {
		list = append(list, Signer{printable(o.Name), o.Key.String()})
	}
	return list
}

// printable is OneLine that keeps spaces, which matter within quoted names.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}

func describeEvent(e *directory.Event) Event {
	lines := strings.Split(e.Describe(), "\n")
	for i := range lines {
		lines[i] = printable(withTableNotes(lines[i]))
	}
	return Event{e.ID, time.UnixMilli(e.Time).UTC(), e.Kind.String(), strings.Join(lines, "\n"), printable(e.Refusal), e.Signed, Signers(e.Signers)}
}

// EventFilter selects events. The zero value selects all.
type EventFilter struct {
	Kinds         directory.EventKinds
	After, Before uint64 // IDs, both excluded; 0: no bound
	Since         time.Time
	Signer        string         // a name, or at least the first 8 digits of a key
	Text          *regexp.Regexp // matched against the text and the refusal
	Limit         int            // the newest so many; 0: all
}

// ParseEventKinds returns the set of the named kinds.
func ParseEventKinds(names ...string) (kinds directory.EventKinds, _ error) {
	all := directory.EventKindNames()
	for _, name := range names {
		at := slices.Index(all, name)
		if at < 0 {
			return 0, advice.Usage("choose from "+strings.Join(all, ", "), "%q is not a kind of event", name)
		}
		kinds |= 1 << at
	}
	return kinds, nil
}

func (f *EventFilter) selects(e Event) bool {
	signed := func(s Signer) bool {
		return s.Name == f.Signer || len(f.Signer) >= 8 && strings.HasPrefix(s.Key, f.Signer)
	}
	return !e.Time.Before(f.Since) && (f.Signer == "" || slices.ContainsFunc(e.Signers, signed)) &&
		(f.Text == nil || f.Text.MatchString(e.Text) || e.Refusal != "" && f.Text.MatchString(e.Refusal))
}

// History is the selected events.
type History struct {
	Events  []Event `json:"events"`  // oldest first
	More    bool    `json:"more"`    // the limit has left out older ones
	Expired uint64  `json:"expired"` // events of the selected kinds that the cluster no longer holds
}

// ReadHistory reads events from a quorum of group 0.
func ReadHistory(ctx context.Context, conn *admin.Conn, f EventFilter) (History, error) {
	return f.collect(func(q directory.EventQuery) (directory.EventPage, error) { return conn.Events(ctx, q) })
}

// collect pages back through the history. It does not stop at Since, because the clocks may
// have been set back.
func (f *EventFilter) collect(read func(directory.EventQuery) (directory.EventPage, error)) (History, error) {
	h, q := History{Events: []Event{}}, directory.EventQuery{Kinds: f.Kinds, Before: f.Before, Limit: directory.MaxEventsListed}
	for more := true; more && !h.More; {
		page, err := read(q)
		if err != nil {
			return History{}, err
		}
		h.Expired, more = page.Expired, page.More
		for i := range page.Events {
			e := describeEvent(&page.Events[i])
			switch q.Before = e.ID; {
			case e.ID <= f.After:
				more = false
			case !f.selects(e):
			case f.Limit > 0 && len(h.Events) == f.Limit:
				h.More = true
			default:
				h.Events = append(h.Events, e)
			}
		}
	}
	slices.Reverse(h.Events)
	return h, nil
}
