package files

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// restored returns a successor of old, founded some hours later, whose only operators are its signers.
func restored(t testing.TB, old *Genesis, hours time.Duration, rehearsal bool, signers ...int) *Genesis {
	g := testGenesis(4)
	g.Created = old.CreatedAt().Add(hours * time.Hour).Format(time.RFC3339)
	g.Operators = nil
	for _, i := range signers {
		g.Operators = append(g.Operators, publicHex(i))
	}
	g.Recover(old.ID(), message.Checkpoint{Seq: 7, Time: 5, Root: wire.Digest{3}})
	g.Recovered.Rehearsal = rehearsal
	p, err := ProposeGenesis(g, 1)
	must(t, err)
	if says := strings.Contains(p.Command.String(), "rehearsal"); says != rehearsal {
		t.Errorf("the signers of a genesis with rehearsal=%v read: %s", rehearsal, p.Command)
	}
	for _, i := range signers {
		p.Sign(auth.NewSigner(testKey(i)))
	}
	g, err = ApprovedGenesis(p)
	must(t, err)
	return g
}

func TestSuccessionNeedsTheKnownThreshold(t *testing.T) {
	first, stranger := testGenesis(4), testGenesis(5)
	policy := &directory.Policy{Threshold: 2}
	for i := 101; i <= 103; i++ {
		policy.Operators = append(policy.Operators, auth.NewSigner(testKey(i)).Public())
	}
	second := restored(t, first, 2, false, 101, 102)
	third := restored(t, second, 2, false, 102, 103)
	copied := restored(t, first, 1, true, 101, 102)
	copyRestored := Lineage{restored(t, copied, 1, false, 101, 102), copied}
	for name, c := range map[string]struct {
		from    *Genesis
		to      Lineage
		refusal string
	}{
		"the threshold":               {first, Lineage{second}, ""},
		"two restores":                {first, Lineage{third, second}, ""},
		"the same backup again":       {second, Lineage{restored(t, first, 3, false, 101, 103)}, ""},
		"one operator":                {first, Lineage{restored(t, first, 2, false, 101)}, "signatures of 2"},
		"an operator and an outsider": {first, Lineage{restored(t, first, 2, false, 101, 104)}, "and has 1"},
		"one after the threshold":     {first, Lineage{restored(t, second, 2, false, 101), second}, "signatures of 2"},
		"a rehearsal":                 {first, Lineage{restored(t, first, 2, true, 101, 102)}, "rehearsal"},
		"a restore of a rehearsal":    {first, copyRestored, "descend"},
		"that, for its own clients":   {copied, copyRestored, ""},
		"a rehearsal's original":      {copied, Lineage{second}, "descend"},
		"a missing link":              {first, Lineage{third}, "descend"},
		"another cluster":             {first, Lineage{restored(t, stranger, 2, false, 101, 102)}, "descend"},
		"itself":                      {second, Lineage{second}, "not founded after"},
		"a predecessor":               {third, Lineage{second}, "not founded after"},
		"an earlier restore":          {second, Lineage{restored(t, first, 1, false, 101, 102)}, "not founded after"},
		"a cluster that began empty":  {restored(t, first, -1, false, 101), Lineage{first}, "not founded after"},
	} {
		err := c.to.CheckSuccession(c.from, Lineage{c.from}.Clusters(), policy)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		}
	}
	if (Lineage{second}).CheckSuccession(first, Lineage{first}.Clusters(), &directory.Policy{}) == nil {
		t.Error("a client that knows no operator follows")
	}
}

func TestLineageIsLinkedAndSigned(t *testing.T) {
	first := testGenesis(4)
	second := restored(t, first, 1, false, 101)
	third := restored(t, second, 1, false, 101)
	whole := Lineage{third, second, first}
	if l, err := DecodeLineage(whole.Encode(9, 1<<20)); err != nil || !slices.Equal(l.Clusters(), whole.Clusters()) {
		t.Errorf("got %v, %v", l, err)
	}
	if len(whole.Encode(1, 1<<20)) != 1 || len(whole.Encode(9, len(third.Encode()))) != 1 {
		t.Error("a lineage exceeds its bounds")
	}
	forged := *third
	forged.Name = "forged"
	for name, l := range map[string]Lineage{"empty": {}, "unlinked": {third, restored(t, first, 2, false, 101)}, "altered": {&forged}} {
		if _, err := DecodeLineage(l.Encode(9, 1<<20)); err == nil {
			t.Errorf("an %s lineage is accepted", name)
		}
	}
}

func TestSucceedKeepsThePredecessors(t *testing.T) {
	dir, first := t.TempDir(), testGenesis(4)
	second := restored(t, first, 1, false, 101)
	third := restored(t, second, 1, false, 101)
	must(t, errors.Join(WriteFile(filepath.Join(dir, GenesisFile), first.Encode(), 0o644), WriteEpochs(dir, nil), WriteFile(filepath.Join(dir, FormatFile), nil, 0o644)))
	if Succeed(dir, first, Lineage{second}) == nil {
		t.Error("a node's directory has changed its cluster")
	}
	must(t, os.Remove(filepath.Join(dir, FormatFile)))
	must(t, Succeed(dir, first, Lineage{third, second}))
	if Succeed(dir, first, Lineage{second}) == nil {
		t.Error("a slower process has taken the directory back")
	}
	g, err := ReadGenesis(filepath.Join(dir, GenesisFile))
	must(t, err)
	if l := ReadLineage(g, dir); len(l) != 3 || g.ID() != third.ID() || !Exists(PredecessorDir(dir, first.ID()), EpochsFile) {
		t.Errorf("the directory has the clusters %v", l.Clusters())
	}
}

func TestOperatorFollowsTheClientBesideIt(t *testing.T) {
	first := restored(t, testGenesis(4), 1, false, 101)
	second := restored(t, first, 1, false, 101)
	for name, c := range map[string]struct {
		dir       string
		has, want *Genesis
	}{
		"a successor":     {"client", second, second},
		"a rehearsal":     {"client", restored(t, first, 1, true, 101), first},
		"another signer":  {"client", restored(t, first, 1, false, 104), first},
		"a foreign place": {"copy/client", second, first},
	} {
		parent := t.TempDir()
		operator, client := filepath.Join(parent, "operator"), filepath.Join(parent, c.dir)
		for dir, g := range map[string]*Genesis{operator: first, client: c.has} {
			must(t, os.MkdirAll(dir, 0o700))
			must(t, WriteFile(filepath.Join(dir, GenesisFile), g.Encode(), 0o644))
		}
		PreferOperator(operator, client)
		if g, _, err := ReadKnown(operator); err != nil || g.ID() != c.want.ID() {
			t.Errorf("%s: the operator has the wrong genesis (%v)", name, err)
		}
	}
}

func FuzzLineage(f *testing.F) {
	first := testGenesis(4)
	second := restored(f, first, 1, false, 101)
	f.Add(restored(f, second, 1, false, 101).Encode(), second.Encode())
	f.Fuzz(func(t *testing.T, newer, older []byte) {
		allocs.Decoder(t, allocs.Text, newer, func(b []byte) { _, _ = DecodeLineage([][]byte{b}) })
		l, err := DecodeLineage([][]byte{newer, older})
		if err == nil && l.CheckSuccession(first, l.Clusters(), &directory.Policy{Operators: []auth.PublicKey{{1}}}) == nil {
			t.Error("a lineage is followed without the operator's signature")
		}
	})
}
