package exec

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestAssertionsNoticeTheirBugs(t *testing.T) {
	for want, bug := range map[string]func(l *solo){
		"EndSlot was left out": func(l *solo) {
			for number := range uint64(2) {
				requests := []*message.Request{l.request(1, 2+number, "b")}
				l.Execute(&pbft.Ordered{Seq: message.Seq(l.state.Seq + 1), Time: l.wall, Requests: requests})
			}
		},
		"could not read the record": func(l *solo) {
			l.state.preparing = 1
			l.batch()
		},
		"after it was saved": func(l *solo) {
			slot := l.track()
			slot.usageOf(sha256.Sum256([]byte("space"))).bytes++
			assertUsagesSaved(slot)
		},
		"has changed the state": func(l *solo) {
			defer footprintOf(l.Executor).assertUnchanged(l.Executor)
			l.track().scope([]byte("space"), partMachine).Set([]byte("new"), nil)
		},
	} {
		t.Run(want, func(t *testing.T) {
			l := newSolo(t, counter{})
			l.done(l.request(1, 1, "a"), "a")
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %s", got)
				}
			}()
			bug(l)
		})
	}
}
