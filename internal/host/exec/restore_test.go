package exec

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// restoring is a group whose policy approves that a saved keyspace replaces "space".
type restoring struct {
	*solo
	operator auth.Signer
	sessions byte
	begin    control.Restore
	pages    []control.Restore
	staged   bool // its steps are those of a staged restore
	access   wire.Digest
}

var restoreID = wire.Digest{7}

// run executes one operation in a new session. A rejected one has no result.
func (l *restoring) run(by auth.Signer, keyspace, op []byte) []byte {
	l.t.Helper()
	l.sessions++
	p := l.ask(message.NewRequest(l.epoch.Config, by, message.Request{Session: sessionAt(l.wall, l.sessions), Number: 1, Keyspace: keyspace}, [][]byte{op}))
	if results, err := message.DecodeResults(p.Result, 1); err == nil && p.Status == message.Done {
		return results[0]
	}
	return nil
}

func (l *restoring) kv(op kv.Op) (r kv.Result, served bool) {
	l.t.Helper()
	r, err := kv.DecodeResult(l.run(l.client, []byte("space"), op.Encode()))
	return r, err == nil
}

func (l *restoring) step(by auth.Signer, op control.Restore, refusal string) (r control.RestoreResult) {
	l.t.Helper()
	if op.Keyspace == nil {
		op.Keyspace = []byte("space")
	}
	var sent control.Op = &op
	if l.staged {
		sent = &control.Stage{Restore: op, Access: l.access}
	}
	err := codec.Decode(l.run(by, pbft.ClusterKeyspace, control.EncodeOp(1, sent)), &r)
	if err != nil || (r.Refusal == "") != (refusal == "") || !strings.Contains(r.Refusal, refusal) {
		l.t.Fatalf("step %d is answered with %q, want %q: %v", op.Step, r.Refusal, refusal, err)
	}
	return r
}

func (l *restoring) do(step control.RestoreStep, refusal string) control.RestoreResult {
	l.t.Helper()
	return l.step(l.operator, control.Restore{Step: step, ID: restoreID}, refusal)
}

func (l *restoring) value(key string) string {
	l.t.Helper()
	r, served := l.kv(kv.Range{Interval: kv.Interval{Key: []byte(key)}})
	if !served {
		return "refused"
	} else if found := r.Reply.(kv.RangeReply).KVs; len(found) > 0 {
		return string(found[0].Value)
	}
	return ""
}

func (l *restoring) require(key, want string) {
	l.t.Helper()
	if got := l.value(key); got != want {
		l.t.Fatalf("%s is %q, want %q", key, got, want)
	}
}

// newRestoring cuts each saved row across two pages. The plan also lists a keyspace that the grant does not.
func newRestoring(t *testing.T) *restoring { return newRestoringAfter(t, 3_600_000) }

// newRestoringAfter takes the age of the backup by the group's clock, in milliseconds.
func newRestoringAfter(t *testing.T, age int64) *restoring {
	saved := &restoring{solo: newSolo(t, kv.Machine{})}
	saved.wall += 3_600_000 - age
	saved.kv(kv.Grant{ID: 1, TTL: 10})
	saved.kv(kv.Put{Key: []byte("key"), Value: []byte("saved")})
	saved.kv(kv.Put{Key: []byte("leased"), Value: []byte("saved"), Lease: 1})
	l := &restoring{solo: newSolo(t, kv.Machine{}), operator: directorytest.Signer(3)}
	l.wall += 3_600_000
	pages := []control.RestorePage{nil}
	rows, _ := saved.Keyspace([]byte("space"))
	rows.Scan(nil, nil, func(key, value []byte) bool {
		key, value = bytes.Clone(key), bytes.Clone(value)
		pages[len(pages)-1] = append(pages[len(pages)-1], control.RestoreRow{Key: key, Value: value[:len(value)/2], Continued: true})
		pages = append(pages, control.RestorePage{{Key: key, Value: value[len(value)/2:]}})
		if len(pages)%3 == 0 { // the next page continues nothing
			pages = append(pages, nil)
		}
		return true
	})
	var link wire.Digest
	l.pages = make([]control.Restore, len(pages))
	for i := len(pages) - 1; i >= 0; i-- {
		l.pages[i] = control.Restore{Step: control.RestoreLoad, ID: restoreID, Link: link, Page: codec.Encode(&pages[i])}
		link = control.PageLink(sha256.Sum256(l.pages[i].Page), link)
	}
	plan := merkle.List{{Name: []byte("space"), Digest: link}, {Name: []byte("space2"), Digest: link}}
	l.begin = control.Restore{Step: control.RestoreBegin, ID: restoreID, Link: link, Proof: plan.Prove(0)}
	l.Founding.Policy.Operators = []auth.PublicKey{l.operator.Public()}
	l.Founding.Policy.Restore = directory.RestoreGrant{ID: restoreID, Plan: plan.Root(), Target: "space", Expires: l.wall + 60_000}
	for range 5 {
		l.kv(kv.Put{Key: []byte("key"), Value: []byte("newer")})
	}
	l.step(l.operator, control.Restore{Keyspace: []byte("space2"), Step: control.RestoreBegin, ID: restoreID, Link: link, Proof: plan.Prove(1)}, "not approved")
	return l
}

func (l *restoring) load(pages []control.Restore) {
	l.t.Helper()
	for _, page := range pages {
		l.step(l.operator, page, "")
	}
}

func TestRestoreNeedsTheApprovalOfExactlyItsRows(t *testing.T) {
	l := newRestoring(t)
	l.step(l.client, l.begin, "operator's key")
	l.step(l.client, control.Restore{}, "")
	for _, edit := range []func(*control.Restore){
		func(op *control.Restore) { op.ID[0]++ }, func(op *control.Restore) { op.Link[0]++ }, func(op *control.Restore) { op.Proof = nil },
	} {
		op := l.begin
		edit(&op)
		l.step(l.operator, op, "not approved")
	}
	l.step(l.operator, l.pages[0], "another restore")
	l.do(control.RestoreCancel, "another restore")
	l.require("key", "newer")

	l.step(l.operator, l.begin, "")
	l.step(l.operator, control.Restore{Step: control.RestoreCancel, ID: wire.Digest{8}}, "another restore")
	l.step(l.operator, l.pages[1], "not the next page")
	forged := l.pages[0]
	forged.Page = codec.Encode(&control.RestorePage{{Key: []byte{2}, Value: []byte("forged")}})
	l.step(l.operator, forged, "not the next page")
	l.load(l.pages[:len(l.pages)-1])
	l.do(control.RestoreFinish, "missing")
	l.load(l.pages[len(l.pages)-1:])
	l.do(control.RestoreFinish, "")
	l.require("key", "saved")

	l.kv(kv.Put{Key: []byte("key"), Value: []byte("later")})
	l.step(l.operator, l.begin, "")
	l.do(control.RestoreCancel, "")
	l.require("key", "later") // an approval works once

	l = newRestoring(t)
	l.wall += 60_001
	l.step(l.operator, l.begin, "expired")
}

func TestRestoredKeyspaceIsHiddenUntilItIsWhole(t *testing.T) {
	l := newRestoring(t)
	before, _ := l.kv(kv.Put{Key: []byte("extra")})
	l.step(l.operator, l.begin, "")
	for i := range l.pages {
		l.load(l.pages[i : i+1])
		l.require("key", "refused")
		if !l.Deleting([]byte("space")) || l.Due() != 0 {
			t.Fatalf("after page %d, hidden: %t; due at %d", i, l.Deleting([]byte("space")), l.Due())
		}
	}
	l.wall += 600_000
	l.do(control.RestoreFinish, "")
	l.require("extra", "")
	if r, _ := l.kv(kv.Range{Interval: kv.Interval{Key: []byte("key")}, Revision: before.Revision}); r.Code != kv.CodeCompacted || r.Compacted <= before.Revision+1 {
		t.Errorf("a read at revision %d gives %+v", before.Revision, r)
	}
	for second := range 14 { // the lease starts its TTL again, with the grace of an outage
		if got := l.value("leased"); second < 10 && got != "saved" || second > 12 && got != "" {
			t.Fatalf("after %d s the leased key is %q", second, got)
		}
		l.wall += 1000
	}
}

func TestRestoredLeaseOfAClockThatWasAheadExpires(t *testing.T) {
	l := newRestoringAfter(t, -3_600_000)
	l.step(l.operator, l.begin, "")
	l.load(l.pages)
	l.do(control.RestoreFinish, "")
	l.require("leased", "saved")
	for range 14 {
		l.wall += 1000
		l.require("key", "saved")
	}
	l.require("leased", "")
}

func TestCancelledRestoreLeavesAnEmptyKeyspaceWhoseRevisionRises(t *testing.T) {
	l := newRestoring(t)
	before, _ := l.kv(kv.Put{Key: []byte("extra")})
	l.step(l.operator, l.begin, "")
	l.load(l.pages[:4])
	l.do(control.RestoreCancel, "")
	l.load(l.pages[4:])
	if r := l.do(control.RestoreFinish, ""); r.Stage != control.RestoreCancelled {
		t.Errorf("the stage is %d", r.Stage)
	}
	l.require("key", "")
	if _, u := l.Keyspace([]byte("space")); u.Bytes != 0 || u.Deleting {
		t.Errorf("%+v is left", u)
	}
	if after, _ := l.kv(kv.Put{Key: []byte("extra")}); after.Revision <= before.Revision+1 {
		t.Errorf("revision %d follows %d", after.Revision, before.Revision)
	}
}

func TestRestoreHidesItsStateFromAConfinedKey(t *testing.T) {
	l := newRestoring(t)
	p := *l.Control().Policy
	p.Number, p.Clients = p.Number+1, []directory.Client{{Key: l.client.Public(), Keyspaces: []string{"own"}}}
	stated := control.NewStatement(control.TopicPolicy, 0, p.Number, codec.Encode(&p))
	witness := control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{stated}})
	l.batch(message.NewRequest(l.epoch.Config, directorytest.Signer(1), message.Request{Session: sessionAt(l.wall, 1), Number: 1, Keyspace: pbft.ClusterKeyspace}, [][]byte{witness}))
	l.step(l.client, control.Restore{Keyspace: []byte("own")}, "")
	l.step(l.client, control.Restore{}, "operator's key")
}

func TestRestoredPagesNeedRoomOnTheDisk(t *testing.T) {
	l := newRestoring(t)
	for want, op := range map[bool]control.Restore{true: l.pages[0], false: {Step: control.RestoreCancel}} {
		op.Keyspace = []byte("space")
		q := message.NewRequest(l.epoch.Config, l.operator, message.Request{Number: 1, Keyspace: pbft.ClusterKeyspace}, [][]byte{control.EncodeOp(1, &op)})
		if got := Above.NeedsRoom(l.Executor, q); got != want {
			t.Errorf("step %d needs room: %t", op.Step, got)
		}
	}
}

func TestRestoreOverARevisionThatHasJumpedFurther(t *testing.T) {
	l := newRestoring(t)
	l.bump(kv.Machine{}, machine.Bump{By: 1 << 60}, 3)
	before, _ := l.kv(kv.Put{Key: []byte("extra")})
	l.step(l.operator, l.begin, "")
	l.load(l.pages)
	l.do(control.RestoreFinish, "")
	if after, _ := l.kv(kv.Put{Key: []byte("extra")}); before.Revision < 1<<60 || after.Revision <= before.Revision {
		t.Errorf("revision %d follows %d", after.Revision, before.Revision)
	}
}

func TestRestoreStepMustBeWholeAndOfTheVersion(t *testing.T) {
	stage := control.EncodeOp(1, &control.Stage{Restore: control.Restore{Keyspace: []byte("space")}})
	for name, c := range map[string]struct {
		raw     []byte
		version int
		want    bool
	}{
		"a step":             {stage, protocol.Newest, true},
		"a truncated step":   {stage[:len(stage)-1], protocol.Newest, false},
		"an earlier version": {stage, protocol.Oldest, false},
	} {
		if op, _ := decodeRestore(1, c.raw, c.version); (op != nil) != c.want {
			t.Errorf("%s: got %+v", name, op)
		}
	}
}
