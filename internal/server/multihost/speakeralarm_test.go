package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestStatementSetsTheAlarmForItsRepetition(t *testing.T) {
	s, c := &speaker{}, &clock{now: 5, alarm: 1 << 40}
	st := control.NewStatement(control.TopicHealth, 1, 1, nil)
	if !s.due(c, &st) || c.alarm != c.now+repeatAfter {
		t.Fatalf("after a new statement at tick %d, the alarm is at %d", c.now, c.alarm)
	}
	if c.now = c.alarm; !s.due(c, &st) {
		t.Error("the statement is not repeated at the alarm")
	}
}
