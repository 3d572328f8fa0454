package group

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Group 0 runs protocol 2, or 3 where a proposal of an upgrade has to decode.
func TestUpgradeNeedsTheConsentOfEveryMember(t *testing.T) {
	edited := func(edit func(consents [][]byte) [][]byte) func(*harness) control.Op {
		return func(h *harness) control.Op {
			x := h.enabling(operatorID)
			x.Consents = edit(x.Consents)
			return x
		}
	}
	for name, x := range map[string]struct {
		version int
		op      func(*harness) control.Op
		refusal string
	}{
		"all consents":       {protocol.V2, edited(slices.Clone), ""},
		"a missing consent":  {protocol.V2, edited(func(c [][]byte) [][]byte { return c[:3] }), "malformed"},
		"a repeated consent": {protocol.V2, edited(func(c [][]byte) [][]byte { return append(c[:3], c[0]) }), "malformed"},
		"an ordinary proposal": {protocol.V3, func(h *harness) control.Op {
			return h.proposal(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V4}})
		}, "needs the consent of every member"},
		"a member that is about to join": {protocol.V2, func(h *harness) control.Op {
			h.agree(control.NewStatement(control.TopicPlan, 0, 1, codec.Encode(&directory.Plan{&directory.SetMembers{Nodes: []int{0, 1, 2, spareID}}})))
			return h.enabling(operatorID)
		}, "is changing a member"},
	} {
		h := foundedAt(t, 0, x.version)
		r := h.submit(operatorID, x.op(h))
		started := h.Preparing(h.e) != 0
		h.expect(strings.Contains(r.Refusal, x.refusal) && started == (x.refusal == ""), "%s: %q; the upgrade has started: %t", name, r.Refusal, started)
	}
}

// A false record would silence the alert about missing backups.
func TestRecordOfABackupNeedsTheRightAndTheVersion(t *testing.T) {
	upgrading := foundedAt(t, 0, protocol.V2)
	upgrading.submit(operatorID, upgrading.enabling(operatorID))
	for name, x := range map[string]struct {
		at      *harness
		by      int
		refusal string
	}{
		"with the right":     {founded(t, 0), backupID, ""},
		"without it":         {founded(t, 0), clientID, errBackupRight.Error()},
		"during the upgrade": {upgrading, backupID, "once its upgrade is complete"},
	} {
		h := x.at
		before, _ := h.dir().Commit()
		r := h.submit(x.by, &control.BackedUp{BackupRecord: directory.BackupRecord{Time: 5, Groups: 2}})
		after, _ := h.dir().Commit()
		recorded := after != before
		h.expect(strings.Contains(r.Refusal, x.refusal) && recorded == (x.refusal == ""), "%s: %q; it is recorded: %t", name, r.Refusal, recorded)
	}
}

func TestOperationThatDoesNotDecodeChangesNothing(t *testing.T) {
	h := foundedAt(t, 0, protocol.V2)
	enable := h.enabling(operatorID)
	valid := control.EncodeOp(0, enable)
	before, _ := h.dir().Commit()
	for name, raw := range map[string][]byte{
		"an empty one": nil, "a truncated one": valid[:len(valid)-1], "one for another group": control.EncodeOp(1, enable),
	} {
		var r control.Result
		h.runSlot(func() { codec.MustDecode(h.Execute(h.e, testKeys[operatorID], raw), &r) })
		after, _ := h.dir().Commit()
		h.expect(r.Refusal == wire.ErrMalformed.Error() && after == before, "%s: %q; the directory has changed: %t", name, r.Refusal, after != before)
	}
	r := h.submit(operatorID, enable)
	h.expect(r.Refusal == "" && h.Preparing(h.e) != 0, "the intact operation starts no upgrade: %q", r.Refusal)
}

// A node or a client that was built with Go 1.26 cannot decode an emoji of Unicode 16, and escapes it when it quotes.
func TestResultsDoNotDependOnTheVersionOfUnicode(t *testing.T) {
	named := func(name string) directory.Command {
		return &directory.PutClient{Client: directory.Client{Key: testKeys[clientID], Name: name}}
	}
	reserved := directory.Split{{Key: 0xF09FABA9, Levels: 1}}.Task(1).Keyspace // the key is that emoji in UTF-8
	for _, version := range []int{protocol.V7, protocol.Newest} {
		for command, want := range map[directory.Command]string{
			named("\U0001FAE8"): "", named("\U0001FAE9"): wire.ErrMalformed.Error(),
			&directory.RunTask{Kind: directory.ResetAccess, Keyspace: reserved}: `\U0001fae9`,
		} {
			h := foundedAt(t, 0, version)
			r := h.submit(operatorID, h.proposal(command))
			h.expect(strings.Contains(r.Refusal, want) && (r.Refusal == "") == (want == ""), "%+q under version %d: %+q, want %q", command, version, r.Refusal, want)
		}
	}
}
