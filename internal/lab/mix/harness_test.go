package mix

import (
	"io"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
)

func TestOnlySomeFaultsExcuseALostLease(t *testing.T) {
	r, granted := &run{journal: newJournal(io.Discard, nil)}, model.Now()
	r.current.Store(&site{})
	want := func(excused bool, renewed model.Moment, by string) {
		t.Helper()
		if h := (harness{r}); (h.Excuses(apps.Rebuilt, granted) || h.Excuses(apps.NoRenewals, renewed)) != excused {
			t.Errorf("%s must excuse a lost lease: %t", by, excused)
		}
	}
	renewed := model.Now()
	for _, name := range []string{"kill", "pause", "liar", "replace", "hoard", entryCut} {
		r.begin(name)
	}
	want(false, renewed, "faults that leave a quorum")
	end := r.begin(entryFirewall)
	want(true, renewed, "a firewall")
	end()
	want(true, renewed, "a firewall since the last renewal")
	want(false, model.Now(), "a firewall before the last renewal")
	r.current.Store(&site{opened: model.Now()})
	want(true, model.Now(), "a restore of the cluster")
}
