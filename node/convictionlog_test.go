package node

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// withConvictions returns a directory that has one more conviction for each offence.
func withConvictions(s *directory.Snapshot, offences ...directory.Offence) *directory.Snapshot {
	d := directory.Edit(s.Store(), 1)
	for _, o := range offences {
		d.AddConviction(&directory.Conviction{Offence: o})
	}
	_, rows := d.Commit()
	return s.With(s.Version+1, rows)
}

func foundedDirectory(t *testing.T) *directory.Snapshot {
	t.Helper()
	c, err := scalesim.New(scalesim.Options{Nodes: 12, GroupSize: 4}, func(directory.Stamp, []directory.Row) {})
	if err != nil {
		t.Fatal(err)
	}
	return c.Snapshot
}

func TestEachLiarIsLoggedOnce(t *testing.T) {
	lie := func(node int, group uint64) directory.Offence {
		return directory.Offence{Node: node, Charge: message.ChargeInvalid, Group: group}
	}
	var many []directory.Offence
	for node := range maxLoggedLiars + 2 {
		many = append(many, lie(2+node, 0))
	}
	var l convictionLog
	s := withConvictions(foundedDirectory(t), lie(0, 0))
	l.skip(s)
	for _, step := range []struct {
		offences []directory.Offence
		lines    int
		want     string
	}{
		{nil, 0, ""},
		{[]directory.Offence{lie(1, 0)}, 1, `level=WARN msg="a node was convicted of lying" convicted=1`},
		{[]directory.Offence{lie(0, 1), lie(1, 1)}, 0, ""},
		{many, maxLoggedLiars + 1, "count=2"},
	} {
		var out strings.Builder
		s = withConvictions(s, step.offences...)
		l.follow(s, slog.New(slog.NewTextHandler(&out, nil)))
		if got := out.String(); strings.Count(got, "\n") != step.lines || !strings.Contains(got, step.want) {
			t.Errorf("after %v, want %d lines with %q:\n%s", step.offences, step.lines, step.want, got)
		}
	}
}

func TestConvictionThatHasEndedIsNotLogged(t *testing.T) {
	s := foundedDirectory(t)
	d := directory.Edit(s.Store(), 1)
	d.AddConviction(&directory.Conviction{Offence: directory.Offence{Node: 1, Charge: message.ChargeInvalid}, Ending: directory.EndedByPardon})
	_, rows := d.Commit()
	var l convictionLog
	var out strings.Builder
	if l.follow(s.With(s.Version+1, rows), slog.New(slog.NewTextHandler(&out, nil))); l.seen != 1 || out.Len() > 0 {
		t.Errorf("after %d convictions:\n%s", l.seen, &out)
	}
}

func TestRemovedEvidenceWarnsUnlessAConvictionKeepsAProof(t *testing.T) {
	c, innocent := newCourt(), foundedDirectory(t)
	convicted := withConvictions(innocent, directory.Offence{Node: 2, Key: c.cfg.Members[2], Charge: message.ChargeEquivocation})
	next := *c.cfg
	next.Epoch, next.Before, next.Members = 1, c.cfg, slices.Clone(c.cfg.Members)
	next.Members[2] = auth.PublicKey{1}
	for _, x := range []struct {
		e    *message.Evidence
		s    *directory.Snapshot
		want string
	}{
		{c.twice(2, 2, 5), convicted, `INFO msg="removed evidence against a former member; the cluster keeps`},
		{c.twice(2, 2, 5), innocent, `WARN msg="removed evidence against a former member, of which`},
		{c.twice(2, 1, 5), convicted, `WARN msg="removed an invalid`},
	} {
		f, _ := c.open(t)
		f.record(x.e, nil)
		f.close()
		var out strings.Builder
		f, known, err := openFiler(c.fsys, "node-0", message.NewOpener(&next, auth.Ed25519{}), &next, x.s, slog.New(slog.NewTextHandler(&out, nil)))
		if err != nil {
			t.Fatal(err)
		}
		if f.close(); len(known) != 0 || !strings.Contains(out.String(), x.want) {
			t.Errorf("%d items are kept; want none, and %q in:\n%s", len(known), x.want, &out)
		}
	}
}
