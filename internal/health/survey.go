package health

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// surveys is how often all replicas are asked before one is called slow: a
// computer may have been busy for a moment.
const surveys = 3

// Survey queries all replicas and judges their answers. The timeout applies to each query.
func Survey(ctx context.Context, c *client.Client, timeout time.Duration) Report {
	askVersions := func(limit time.Duration) client.Versions {
		asking, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return c.Versions(asking)
	}
	versions := askVersions(min(timeout, time.Second)) // also follows the group into later epochs
	cfg := c.Config()
	read := kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, Limit: 1}.Encode()
	var g Group
	lied := make([]bool, len(cfg.Members))
	for range surveys {
		asking, cancel := context.WithTimeout(ctx, timeout)
		answers := c.Survey(asking, read, read)
		cancel()
		probing, cancel := context.WithTimeout(ctx, min(timeout, time.Second))
		probes := c.Probe(probing)
		cancel()
		gathering, cancel := context.WithTimeout(ctx, timeout)
		exhibits := c.Evidence(gathering, probes)
		cancel()
		if now := c.Config(); now != cfg { // others may have the places of those who lied
			cfg, lied = now, make([]bool, len(now.Members))
		}
		g = judge(cfg, answers, probes, exhibits, lied)
		again := false
		for _, r := range g.Replicas {
			again = again || r.Verdict == Slow
		}
		if !again || ctx.Err() != nil {
			break
		}
	}
	if slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Verdict == OK && versions[r.ID].Supported == 0 }) {
		versions = askVersions(min(timeout, client.DefaultTimeout)) // a node has started during the survey
	}
	g.Protocol = versions.Active()
	for id := range g.Replicas {
		g.Replicas[id].Supported, g.Replicas[id].Build = versions[id].Supported, versions[id].Build
		g.Replicas[id].KeySince = c.Genesis().KeySince(cfg, id).Format(time.RFC3339)
	}
	return Report{Format: 1, Cluster: hex.EncodeToString(cfg.Cluster[:]), Epoch: cfg.Epoch, Groups: []Group{g}}
}
