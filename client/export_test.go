package client

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/kv"
)

// StandIn returns a client whose operations a function answers, one at a time. A watch learns only of the revision at its start.
func StandIn(t *testing.T, answer func(keyspace string, op []byte, read bool) (result []byte, version uint64, unordered bool)) *Client {
	return standIn(t, clientKey, func(keyspace []byte, k *conn.Call) (out conn.Outcome) {
		if k.Op != nil {
			out.Result, out.Version, out.Read = answer(string(keyspace), k.Op, k.Read)
		} else if k.Watches() {
			if _, version, _ := answer(string(keyspace), kv.GetLimits{}.Encode(), true); version > k.After() {
				out.Version = version
			}
		}
		return out
	})
}

// StandInKey is the key of a client from StandIn.
var StandInKey = auth.NewSigner(testKey(clientKey)).Public()

// SkewClock makes the transactions of a connection behave as if this computer's clock were ahead by d.
func SkewClock(c *Client, d time.Duration) { c.txns.skewMillis.Store(d.Milliseconds()) }

// AssumeUpgrade makes a table's client behave as if it had seen an upgrade that a restore has undone.
func AssumeUpgrade(t *Table) { t.tree.Store(newShardTree(t.tree.Load().table, true)) }
