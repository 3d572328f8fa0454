package mix

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/tool/model"
	"github.com/tagma-db/tagma/kv"
)

func TestSeedsDrawEveryPair(t *testing.T) {
	m := Matrix{}
	for seed := range uint64(60) {
		names, j := Draw(seed), newJournal(io.Discard)
		if !slices.Equal(names, Draw(seed)) || len(names) > len(entries)/2+2 {
			t.Fatalf("seed %d draws %v, and then %v", seed, names, Draw(seed))
		}
		for _, name := range names {
			j.begin(name)
		}
		m.Add(j.report.Pairs)
	}
	if missing, _ := m.Missing(); missing != nil {
		t.Errorf("no seed draws %v", missing)
	}
}

func TestMatrixAddsUpOverlaps(t *testing.T) {
	j, file := newJournal(io.Discard), filepath.Join(t.TempDir(), "pairs")
	j.begin("bank")
	j.begin("split")()
	j.begin("move")()
	for runs := range 3 {
		m, err := ReadMatrix(file)
		if err != nil || m["bank+split"] != runs || !strings.Contains(m.String(), "move+split") || strings.Contains(m.String(), "bank+move") != (runs == 0) {
			t.Fatalf("after %d runs: %v\n%v", runs, err, m)
		}
		m.Add(j.report.Pairs)
		if err := m.Save(file); err != nil {
			t.Fatal(err)
		}
	}
}

func TestShrinkKeepsWhatFails(t *testing.T) {
	got := Shrink(Names(), func(names []string) bool { return slices.Contains(names, "bank") && slices.Contains(names, "pause") })
	if !slices.Equal(got, []string{"bank", "pause"}) {
		t.Errorf("it leaves %v", got)
	}
}

func TestOperatorFindsPrintedSteps(t *testing.T) {
	for advice, want := range map[string]string{
		"tagma recover --destroyed '4,5' --yes":         "recover --destroyed 4,5 --yes",
		"tagma node replace 2  # first save evidence":   "node replace 2",
		"run `tagma upgrade`, or else `tagma recover`":  "upgrade",
		"tagma restore series/000001-20260301T020000Z":  "restore series/000001-20260301T020000Z",
		"tagma node replace 2 --address HOST:PORT":      "",
		"start one with `tagma demo`":                   "",
		"repeat the command with a newer tagma release": "",
	} {
		if got := strings.Join(printedStep(advice), " "); got != want {
			t.Errorf("%q gives %q", advice, got)
		}
	}
}

func TestOnlyAnAnnouncedLossExcusesHalfATransfer(t *testing.T) {
	r := &run{bank: &dataset{}}
	pairs := make([]kv.KV, accounts)
	for n := range pairs {
		pairs[n] = kv.KV{Key: fmt.Append(nil, model.MoneyPrefix, "account/", n), Value: model.EncodeAmount(model.OpeningBalance), Version: 1}
	}
	violates := func(transfers int64) bool {
		v, ok := errors.AsType[*model.Violation](r.judge(r.bank, pairs, model.Since(0), transfers))
		return ok && v.Rule == model.Atomicity
	}
	if violates(0) || !violates(1) {
		t.Error("new accounts are right exactly if no transfer was acknowledged")
	}
	r.bank.ledger.Restore(model.Since(0))(model.Done)
	if violates(1) {
		t.Error("a restore may not drop a whole transfer")
	}
	pairs[0].Value = model.EncodeAmount(1)
	if !violates(0) {
		t.Error("a restore may leave half a transfer")
	}
	r.torn.Store(true)
	if violates(0) {
		t.Error("an announced loss may not leave half a transfer")
	}
}
