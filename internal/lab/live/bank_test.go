package live

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func TestHistoriesOfTransactionsAreJudged(t *testing.T) {
	at := func(call, ret int64, s model.TxnStep) porcupine.Operation {
		return porcupine.Operation{Input: s, Call: call, Return: ret}
	}
	get := func(k int, value string) (s model.TxnStep) {
		s.Reads[k], s.Found[k], s.Succeeded = true, value, true
		return s
	}
	getBoth := func(a, b string) model.TxnStep {
		return model.TxnStep{Reads: [model.TxnKeys]bool{true, true}, Found: model.TxnValues{a, b}, Succeeded: true}
	}
	putBoth, lost := model.TxnStep{Put: model.TxnValues{"x", "x"}, Succeeded: true}, model.TxnStep{Put: model.TxnValues{"x", "x"}, Unknown: "timeout"}
	skew := func(read, written int, succeeded bool, found string) (s model.TxnStep) {
		s.Expect[read], s.Reads[read], s.Found[read], s.Put[written], s.Succeeded = "x", true, found, "y", succeeded
		return s
	}
	for _, x := range []struct {
		name  string
		right bool
		ops   []porcupine.Operation
	}{
		{"a commit", true, []porcupine.Operation{at(0, 9, putBoth), at(1, 2, get(0, "")), at(3, 4, get(1, "x")), at(5, 6, getBoth("x", "x"))}},
		{"half a commit", false, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, get(0, "x")), at(2, 3, get(1, ""))}},
		{"half a commit in one read", false, []porcupine.Operation{at(0, 9, putBoth), at(1, 2, getBoth("x", ""))}},
		{"one shard after the other", false, []porcupine.Operation{at(0, 9, putBoth), at(1, 2, get(0, "x")), at(3, 4, get(1, ""))}},
		{"a stale read", false, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, getBoth("", ""))}},
		{"an unknown outcome that never comes", true, []porcupine.Operation{at(0, math.MaxInt64, lost), at(2, 3, getBoth("", ""))}},
		{"an unknown outcome that comes late", true, []porcupine.Operation{at(0, math.MaxInt64, lost), at(2, 3, get(0, "")), at(4, 5, getBoth("x", "x"))}},
		{"half an unknown outcome", false, []porcupine.Operation{at(0, math.MaxInt64, lost), at(2, 3, get(0, "x")), at(4, 5, get(1, ""))}},
		{"a conflict", true, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, skew(0, 1, true, "x")), at(2, 3, skew(1, 0, false, "y"))}},
		{"write skew", false, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, skew(0, 1, true, "x")), at(2, 3, skew(1, 0, true, "x"))}},
	} {
		if err := (&history{ops: x.ops}).checkAgainst(model.Serial, t.TempDir()); (err == nil) != x.right {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}

func TestOnlyLocksWithoutAnOutageAreBounded(t *testing.T) {
	lock := func(deadline, unlocked int64) attempt {
		return attempt{fraudResult{locked: true}, &forgery{Manifest: twophase.Manifest{Deadline: deadline * 1000}}, time.Unix(unlocked, 0), false}
	}
	trial := bankTrial{faults: &bankSchedule{outages: []outage{{time.Unix(20, 0), time.Unix(25, 0)}}}}
	measured, longest, longestOfAll := trial.locks([]attempt{lock(10, 11), lock(19, 30), lock(26, 29)})
	if measured != 2 || longest != 3*time.Second || longestOfAll != 11*time.Second {
		t.Errorf("%d locks were measured, the longest is %v, and the longest of all %v", measured, longest, longestOfAll)
	}
}

func TestBankRefusesBadFlags(t *testing.T) {
	for _, line := range []string{
		"run --callers 6", "run --accounts 1", "run --time 1s", "run --nodes 4", "fairness --only none",
		"bench --phases puts", "bench --phases none", "bench --rounds 0", "bench --callers 0", "bench --lock-time 1m",
	} {
		cmd, args := bankCmd(), strings.Fields(line)
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(args)
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), args[1]) && !strings.Contains(err.Error(), "--before") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestSnapshotsOfARestoreAreJudged(t *testing.T) {
	table := func(mark string, edits ...string) map[string]string {
		keys := map[string]string{}
		for n := range marks {
			keys[string(markKey(n))] = mark
		}
		for edit := range slices.Chunk(edits, 2) {
			keys[edit[0]] = edit[1]
		}
		return keys
	}
	var money model.Books
	for n := range restoreAccounts {
		money.Add(kv.KV{Key: fmt.Append(nil, model.MoneyPrefix, "account/", n), Value: model.EncodeAmount(model.OpeningBalance), Version: 1})
	}
	old, saved := table(changedMark), table(savedMark, "record", "v")
	for name, snapshots := range map[string][]map[string]string{
		"right":                {old, saved, saved},
		"the old data returns": {saved, old},
		"one shard is ahead":   {table(changedMark, string(markKey(7)), savedMark)},
		"a record is missing":  {table(savedMark)},
		"a later key remains":  {table(savedMark, "record", "v", "later", "")},
	} {
		b, err := &restoreBooks{saved: saved, changed: old}, error(nil)
		for _, found := range snapshots {
			err = cmp.Or(err, b.judge(found, true, money, 0))
		}
		if (err == nil) != (name == "right") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (&restoreBooks{saved: saved, changed: old}).judge(old, true, money, 1); err == nil {
		t.Error("a transfer was lost without a restore")
	}
}
