package mix

import (
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// pardonAdvice matches a restore or a rebuild that has too few hosts without a convicted one.
var pardonAdvice = regexp.MustCompile("add `--pardon ([0-9.:]+)`")

// convicted returns the nodes that have a standing conviction. It judges them at once, because the final
// audit leaves out a cluster that the run has given up.
func (t *turn) convicted(ctx context.Context) ([]health.Node, error) {
	nodes, err := t.listNodes(ctx)
	nodes = slices.DeleteFunc(nodes, func(n health.Node) bool { return !n.Convicted || n.ID >= len(t.site.all()) })
	for _, n := range nodes {
		if !t.site.mayLie(n.ID) {
			t.note("audit", model.Bystanders.Violated("the correct node %d is convicted", n.ID))
		}
	}
	return nodes, err
}

func (s *site) mayLie(id int) bool {
	return slices.ContainsFunc(s.all(), func(n *node) bool { return n.ID == id && (n.faulty() || n.flipped.Load()) })
}

// awaitRemovals gives the cluster time to take the seats of convicted nodes.
func (t *turn) awaitRemovals(ctx context.Context) error {
	return t.await(ctx, "the removal of a liar", func() bool {
		nodes, err := t.convicted(ctx)
		return err == nil && !slices.ContainsFunc(nodes, func(n health.Node) bool {
			return n.Removal == directory.RemovalRunning.String() || n.Removal == directory.RemovalDue.String()
		})
	})
}

// endConvictions replaces or pardons each convicted node, which cannot come back by itself.
func (t *turn) endConvictions(ctx context.Context) error {
	nodes, err := t.convicted(ctx)
	for _, x := range nodes {
		t.log.Printf("%s: node %d is convicted, and has %d seats", t.name, x.ID, len(x.Groups))
		err = errors.Join(err, t.replace(ctx, t.site.all()[x.ID], pick(t.random, nil, []string{"--pardon", "a fault of this run"})...))
	}
	return err
}

// auditConvictions requires that only faulty nodes were ever convicted. The directory keeps every record.
func (t *turn) auditConvictions(ctx context.Context) error {
	all, err := query[struct{ Evidence []health.ExhibitText }](ctx, t, "evidence", "ls")
	return errors.Join(err, t.site.judgeConvictions(t.site.cluster.Genesis.ID().String(), all.Evidence))
}

// judgeConvictions leaves out the records that a recovery has brought from another cluster.
func (s *site) judgeConvictions(cluster string, items []health.ExhibitText) error {
	for _, x := range items {
		if x.Conviction == nil || x.Conviction.Cluster != cluster {
			continue
		}
		if !s.mayLie(x.Accused) {
			return model.Bystanders.Violated("the correct node %d was convicted of %s in group %d", x.Accused, x.Kind, x.Group)
		}
	}
	return nil
}
