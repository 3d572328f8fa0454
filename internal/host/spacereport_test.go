package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func TestSpaceIsReportedOnlyByAReplicaAndToAListedClient(t *testing.T) {
	l, run := storeAt(t, protocol.Newest)
	run(kv.Put{Key: []byte("k")})
	h, client, keyspace := l.host, l.client.Public(), []byte("space")
	usage, defrag := append([]byte(control.UsageQuery), keyspace...), append([]byte(control.DefragQuery), keyspace...)
	if h.spaceReport(client, keyspace) != nil {
		t.Error("a bare name is taken for a query")
	}
	for _, query := range [][]byte{usage, defrag} {
		if h.spaceReport(client, query) == nil {
			t.Errorf("the client gets no answer to %q", query)
		}
		if h.spaceReport(auth.PublicKey{9}, query) != nil {
			t.Errorf("a stranger gets an answer to %q", query)
		}
		replica := h.replica
		h.replica = nil
		if h.spaceReport(client, query) != nil {
			t.Errorf("a host without a replica answers %q", query)
		}
		h.replica = replica
	}
}
