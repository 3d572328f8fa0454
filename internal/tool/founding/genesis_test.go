package founding

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func planned(t *testing.T, version int, o Options) *client.Genesis {
	t.Helper()
	g, err := Plan("shop", false, []string{"a"})
	if err == nil {
		g.Protocol = version
		err = o.Apply(g)
	}
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestNewClustersHaveSmallShards(t *testing.T) {
	for _, c := range []struct {
		version  int
		settings []string
		want     string
	}{{protocol.Newest, nil, "1GiB"}, {protocol.Newest, []string{"shard-bytes=8GiB"}, "8GiB"}, {protocol.V2, nil, ""}} {
		o := Options{Operators: 1, Settings: c.settings}
		g := planned(t, c.version, o)
		if same, err := o.Matches(g); g.Settings[directory.ShardBytesName] != c.want || !same || err != nil {
			t.Errorf("%+v: the settings are %v, and the options match them: %t, %v", c, g.Settings, same, err)
		}
	}
}

// A demo is started again with the flags with which an earlier release has created it.
func TestOptionsMatchAGenesisWithoutTheSizeOfShards(t *testing.T) {
	o := Options{Operators: 1, Settings: []string{"rebalance=off"}}
	g := planned(t, protocol.Newest, o)
	delete(g.Settings, directory.ShardBytesName)
	if same, err := o.Matches(g); !same || err != nil {
		t.Errorf("the same options match: %t, %v", same, err)
	}
	o.Settings = append(o.Settings, shardSetting)
	if same, _ := o.Matches(g); same {
		t.Error("a setting that the cluster lacks would be ignored")
	}
}

func TestGenesisOfProtocol8MayTurnLegacyLoginsOff(t *testing.T) {
	o := Options{Operators: 1, Settings: []string{"legacy-logins=off"}}
	if g := planned(t, protocol.V8, o); g.Settings[directory.LegacyLoginsName] != "off" {
		t.Errorf("the settings are %v", g.Settings)
	}
	if o.Apply(planned(t, protocol.V7, Options{Operators: 1})) == nil {
		t.Error("a genesis that v0.7 must read names the setting")
	}
}
