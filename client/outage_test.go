package client_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// The client's route is outdated, so the former group refuses the call before the present one fails to answer.
func TestOutageIsNotBlamedOnAFinishedMove(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis, ctx, keyspace := testcluster.Genesis(6), t.Context(), []byte(client.DefaultKeyspace)
		genesis.Settings = map[string]string{"rebalance": "off"}
		genesis.Groups = []files.GenesisGroup{
			{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space - 1}}},
			{ID: 1, Nodes: []int{2, 3, 4, 5}, Ranges: directory.Ranges{{Lo: directory.Space - 1, Hi: directory.Space}}},
		}
		s := startSites(t, network, genesis, 0, 0, 0, 0, 0, 0)
		reader, writer := testcluster.Connect(t, s.Options), s.other()
		s.get(reader)
		s.put(writer, "k", "v")

		operator := s.Options
		operator.Key = s.Key("operator")
		conn := testcluster.Admin(t, operator)
		s.Submit(conn, &directory.MoveKeyspace{Keyspace: keyspace, Target: 1})
		testcluster.Until(t, "the move", func() bool {
			d, err := conn.Directory(ctx)
			return err == nil && d.Owner(keyspace).ID == 1
		})
		s.Stop(4, 5)
		_, _, readErr := reader.Get(ctx, []byte("k"))
		_, _, writeErr := writer.Put(ctx, kv.Put{Key: []byte("k")})
		for _, err := range []error{readErr, writeErr} {
			if text := fmt.Sprint(err); strings.Contains(text, "moving") || !strings.Contains(text, "but 3 are needed") {
				t.Errorf("got %v", err)
			}
		}
	})
}
