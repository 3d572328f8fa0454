package mix

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A run ends on the previous protocol if faults prevent its upgrade, or if it restores an older backup.
func TestFollowingTheDoctorUpgradesTheCluster(t *testing.T) {
	testenv.FullTier(t)
	ctx := t.Context()
	o := Options{Binary: filepath.Join(t.TempDir(), "tagma"), Dir: t.TempDir(), Entries: []string{entryUpgrade}, Patience: model.Patience(time.Minute)}
	if err := testenv.Build(".", o.Binary, "../../../cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	r := newRun(o, t.Output())
	if err := r.openBucket(); err != nil {
		t.Fatal(err)
	}
	defer r.bucket.Close()
	s, err := r.firstSite(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	operator := r.turn(s, "end", 0)
	await := func(what string, try func() error) {
		t.Helper()
		if err := o.Patience.Require(ctx, model.WayBack, what, try); err != nil {
			t.Fatal(err)
		}
	}
	expectProtocol := func(want int) {
		t.Helper()
		await("asking for the protocol", func() error {
			got, err := query[struct{ Protocol int }](ctx, operator, "upgrade")
			if err == nil && got.Protocol != want {
				t.Fatalf("protocol %d is in force, want %d", got.Protocol, want)
			}
			return err
		})
	}

	expectProtocol(protocol.OldestServed)
	await("following the doctor", func() error { return operator.consultDoctor(ctx) })
	expectProtocol(protocol.Newest)
}
