package pbft

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

type anyJudge = Judge

// neverDue is the Judge of a replica that gets no request.
type neverDue struct{ anyJudge }

func (neverDue) Due() int64 { return 0 }

func TestAssertionsNoticeTheirBugs(t *testing.T) {
	for want, bug := range map[string]func(r *Replica){
		"has gone back":       func(r *Replica) { standing{view: 1}.assertStep(r) },
		"the low watermark":   func(r *Replica) { defer standingOf(r).assertStep(r); r.log.raise(1) },
		"order of the log":    func(r *Replica) { r.wal.awaits = []await{{record: 1}} },
		"displaces the votes": func(r *Replica) { r.log.slot(r.log.slot(1).seq + r.p.Log) },
	} {
		t.Run(want, func(t *testing.T) {
			cfg := &message.Config{Members: make([]auth.PublicKey, 4), Params: message.Defaults()}
			r := newReplica(Options{Config: cfg, Self: 1, Counter: 1, Judge: neverDue{}})
			r.Step(Synced{}, &Effects{})
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %s", got)
				}
			}()
			bug(r)
			r.Step(Synced{}, &Effects{})
		})
	}
}
