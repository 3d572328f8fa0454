package exec

import (
	"bytes"
	"crypto/sha256"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/service"
)

func TestTimerOfAGroupWhoseClockWasAheadFiresOnTimeAfterARestore(t *testing.T) {
	const day = 24 * 3_600_000
	s, alarms, set := service.New("test"), service.NewTimer[int]("alarms"), service.NewMethod[int, int]("set")
	alarms.Handle(s, func(*service.Tx, int) error { return nil })
	set.Handle(s, func(tx *service.Tx, key int) (int, error) { alarms.Set(tx, key, 24*time.Hour); return key, nil })
	saved := &restoring{solo: newSolo(t, s)}
	saved.wall += 30 * day
	saved.run(saved.client, []byte("space"), set.Encode(1))

	var page control.RestorePage
	rows, _ := saved.Keyspace([]byte("space"))
	rows.Scan(nil, nil, func(key, value []byte) bool {
		page = append(page, control.RestoreRow{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		return true
	})
	load := control.Restore{Step: control.RestoreLoad, ID: restoreID, Page: codec.Encode(&page)}
	plan := merkle.List{{Name: []byte("space"), Digest: control.PageLink(sha256.Sum256(load.Page), wire.Digest{})}}
	l := &restoring{solo: newSolo(t, s), operator: directorytest.Signer(3)}
	l.Founding.Policy.Operators = []auth.PublicKey{l.operator.Public()}
	l.Founding.Policy.Restore = directory.RestoreGrant{ID: restoreID, Plan: plan.Root(), Target: "space", Expires: l.wall + 60_000}
	l.load([]control.Restore{{Step: control.RestoreBegin, ID: restoreID, Link: plan[0].Digest, Proof: plan.Prove(0)}, load})
	l.do(control.RestoreFinish, "")

	rows, _ = l.Keyspace([]byte("space"))
	if after := s.Due(rows) - l.wall; after != day {
		t.Errorf("a timer of 24 hours is due after %v", time.Duration(after)*time.Millisecond)
	}
}
