package main

import (
	"context"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/health"
	"github.com/tagma-db/tagma/internal/machineid"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
)

// clusterMachine asks the nodes which state machine they run. It returns the zero
// ID if they do not say. Afterwards c knows the newest epoch.
func (a *app) clusterMachine(ctx context.Context, c *client.Client) (id machineid.ID, err error) {
	dir, err := client.FindFolder(a.dir)
	if err != nil {
		return id, err
	}
	key, err := client.ReadKey(filepath.Join(dir, client.KeyFile))
	if err != nil {
		return id, err
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return id, err
	}
	probing, cancel := context.WithTimeout(ctx, min(a.timeout, time.Second))
	defer cancel()
	c.Probe(probing)
	asking, cancel := context.WithTimeout(ctx, min(a.timeout, client.DefaultTimeout))
	defer cancel()
	return machineid.Group{Config: c.Config(), Members: c.Members(), Identity: identity}.Ask(asking), nil
}

// surveyCluster is health.Survey for any machine. A custom one could take the
// survey's key-value reads for writes, so they go to the cluster keyspace instead,
// where every replica orders and refuses them without calling the machine.
func (a *app) surveyCluster(ctx context.Context, c *client.Client) (health.Report, error) {
	id, err := a.clusterMachine(ctx, c)
	if err != nil {
		return health.Report{}, err
	}
	if id.Kind == machineid.Custom || id.Kind == "" {
		cluster, err := client.Open(client.Options{Dir: a.dir, Keyspace: string(pbft.ClusterKeyspace)})
		if err != nil {
			return health.Report{}, err
		}
		defer cluster.Close()
		report := health.Survey(ctx, cluster, a.timeout)
		if unreachable := report.Groups[0].Protocol == 0; unreachable || id.Kind == machineid.Custom {
			return report, nil
		}
		// The nodes have just started, or are too old to name their machine.
		if id, err = a.clusterMachine(ctx, cluster); err != nil || id.Kind == machineid.Custom {
			return report, err
		}
	}
	return health.Survey(ctx, c, a.timeout), nil
}

// startAdvice says how to start the node in dir.
func startAdvice(id machineid.ID, dir string) string {
	if id.Accepts(machineid.ID{Kind: machineid.KeyValue}) {
		return "run `tagma start " + dir + "`"
	}
	return "start " + dir + " with its own program, which runs " + id.Describe()
}
