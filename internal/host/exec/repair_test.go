package exec

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
)

func requireRefusal(t *testing.T, m Mending) {
	t.Helper()
	if err := m.Err(); !errors.Is(err, loss.ErrUnlistable) || !strings.Contains(err.Error(), "was being restored") {
		t.Errorf("the error is %v, want a refusal because of the restore", err)
	}
}

func requireNothingLost(t *testing.T, m Mending) {
	t.Helper()
	items := m.Finish()
	if m.Err() != nil || slices.ContainsFunc(items, func(x loss.Item) bool { return x.Kind != loss.Other }) {
		t.Fatalf("the list is %+v: %v", items, m.Err())
	}
}

func TestLossDuringAStagedRestore(t *testing.T) {
	space := []byte("space")
	l := newUploaded(t)
	m := l.lose(space, partSessions, "\xf3")
	requireNothingLost(t, m)
	l.require("key", "newer")

	l = newUploaded(t)
	m = l.lose(space, partSessions, "\xf3")
	l.phases(directory.RestoreChecking)
	requireRefusal(t, m)

	for _, rows := range [][]string{{"\xf2"}, {"\xf3"}, {"\x00", "\xf2"}} {
		l = newUploaded(t)
		l.phases(directory.RestoreChecking, directory.RestoreClosing)
		requireRefusal(t, l.lose(space, partSessions, rows...))
	}

	l = newUploaded(t)
	l.phases(directory.RestoreChecking, directory.RestoreClosing)
	m = l.lose(space, partSessions, "\x00")
	l.require("key", "refused")
	l.phases(directory.RestoreSwitching)
	requireNothingLost(t, m)
	l.require("key", "saved")

	l = newUploaded(t)
	m = l.lose(space, partMachine, "\x02key\x00")
	l.phases(directory.RestoreChecking, directory.RestoreClosing, directory.RestoreSwitching)
	requireRefusal(t, m)

	for part, row := range map[byte]string{partMachine: "", partSessions: "\xf0"} {
		l = newRestoring(t)
		l.step(l.operator, l.begin, "")
		l.load(l.pages[:len(l.pages)-1])
		requireRefusal(t, l.lose(space, part, row))
	}
}

// The pages that are not loaded yet may have the access rules.
func TestLossOfEveryTraceOfARestoreServesNoHalfOfIt(t *testing.T) {
	l := newRestoring(t)
	l.step(l.operator, l.begin, "")
	l.load(l.pages[:len(l.pages)-1])
	items := l.lose([]byte("space"), partSessions, string(usageKey), string(restoreKey)).Finish()
	isRange := func(x loss.Item) bool { return x.Kind == loss.Range }
	if r, served := l.kv(get("key")); served && r.Code == kv.CodeOK || !slices.ContainsFunc(items, isRange) {
		t.Errorf("a read gets %+v, and the list is %+v", r, items)
	}
}
