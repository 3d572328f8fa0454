package founding

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func planned(t *testing.T, o Options) *client.Genesis {
	t.Helper()
	g, err := Plan("shop", false, []string{"a"})
	if err == nil {
		err = o.Apply(g)
	}
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestNewClustersHaveSmallShards(t *testing.T) {
	for _, c := range []struct {
		settings []string
		want     string
	}{{nil, "1GiB"}, {[]string{"shard-bytes=8GiB"}, "8GiB"}} {
		o := Options{Operators: 1, Settings: c.settings}
		g := planned(t, o)
		if same, err := o.Matches(g); g.Settings[directory.ShardBytesName] != c.want || !same || err != nil {
			t.Errorf("%+v: the settings are %v, and the options match them: %t, %v", c, g.Settings, same, err)
		}
	}
}

// A demo is started again with the flags with which an earlier release has created it.
func TestOptionsMatchAGenesisWithoutTheSizeOfShards(t *testing.T) {
	o := Options{Operators: 1, Settings: []string{"rebalance=off"}}
	g := planned(t, o)
	delete(g.Settings, directory.ShardBytesName)
	if same, err := o.Matches(g); !same || err != nil {
		t.Errorf("the same options match: %t, %v", same, err)
	}
	o.Settings = append(o.Settings, shardSetting)
	if same, _ := o.Matches(g); same {
		t.Error("a setting that the cluster lacks would be ignored")
	}
}

func TestGenesisMayTurnLegacyLoginsOff(t *testing.T) {
	o := Options{Operators: 1, Settings: []string{"legacy-logins=off"}}
	if g := planned(t, o); g.Settings[directory.LegacyLoginsName] != "off" {
		t.Errorf("the settings are %v", g.Settings)
	}
}
