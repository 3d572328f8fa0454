package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func TestOutcomesDoNotFillADisk(t *testing.T) {
	l, run := storeAt(t, protocol.Newest)
	run(kv.Put{Key: []byte("k")})
	l.host.DiskFull(true)
	l.wall += twophase.Retention - l.wall%twophase.Retention
	l.host.outcomes.admit(maxOutcomes-2, l.wall)
	cancel, part := string(kv.Cancel{}.Encode()), string(kv.InShard{Op: kv.Prepare{}}.Encode())
	for i, c := range []struct {
		afterMillis int64
		ops         []string
		want        message.ReplyStatus
	}{
		{0, []string{cancel, cancel, part}, message.NoSpace},
		{0, []string{cancel, string(kv.Put{Key: []byte("k")}.Encode())}, message.NoSpace}, // and so does not count
		{0, []string{cancel, part}, message.Done},
		{0, []string{cancel}, message.NoSpace},
		{0, []string{string(kv.DeleteRange{Interval: kv.Key([]byte("k"))}.Encode())}, message.Done},
		{twophase.Retention, []string{cancel}, message.Done},
	} {
		l.wall += c.afterMillis
		if status := l.ask(l.request(byte(10+i), 1, 0, c.ops...)).Status; status != c.want {
			t.Errorf("request %d has the status %v; want %v", i, status, c.want)
		}
	}
}
