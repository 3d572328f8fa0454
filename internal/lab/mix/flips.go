package mix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// flip is one inverted bit in the files of a node.
type flip struct {
	inject.Bit
	node *node
	file os.FileInfo // that had the bit
	said string      // the last words of the node, if it has refused to go on
}

// flipBit stops or kills the suspect, and inverts a bit of its WAL, its store or its other files. The node may
// repair that or be unaffected. If it refuses to go on, it gets the bit back.
func (t *turn) flipBit(ctx context.Context) error {
	if t.onlyFlips { // each node in turn, because one cannot return as a newcomer too often
		nodes := t.site.all()
		t.site.suspect = nodes[(t.site.suspect.ID+1)%len(nodes)]
	}
	files := pick(t.random, testbed.WALFiles, testbed.StoreFiles, testbed.OtherFiles)
	if files == testbed.StoreFiles { // so that the store has rows that are no longer in the WAL
		if _, err := t.writeColdKeys(ctx, t.unique("cold"), 1); err != nil {
			return err
		}
	}
	return t.strike(ctx, []*node{t.taint()}, func(n *node) (err error) {
		f := flip{node: n}
		n.flipped.Store(true)
		if t.random.IntN(2) == 0 {
			t.note(entryFlip+" stop", n.whileUp(func() error { return n.terminate(ctx) }))
		}
		if err := n.restart(func() error {
			if f.Bit, err = testbed.FlipBitIn(n.Dir, files, t.random); err == nil {
				f.file, err = os.Stat(f.Path)
			}
			return err
		}); err != nil {
			return err
		}
		t.log.Printf("%s: %v", t.name, f.Bit)
		if err := errors.Join(t.hold(ctx, n), f.undoIfRefused()); err != nil || !t.onlyFlips {
			return err
		}
		return t.judgeFlip(ctx, &f)
	})
}

func (f *flip) undoIfRefused() error {
	line, exited := f.node.exited()
	if !exited {
		return nil
	}
	return f.node.restart(func() error {
		if now, err := os.Stat(f.Path); err != nil || f.said != "" || !os.SameFile(f.file, now) {
			return nil // the bit is gone, or back already
		}
		f.said = line
		return f.Flip()
	})
}

// judgeFlip is for runs in which no other fault or command could excuse the node. It must return to
// its groups, contradict no other replica, and vote, so that another node can stop.
func (t *turn) judgeFlip(ctx context.Context, f *flip) error {
	if err := t.Patience.Require(ctx, model.WayBack, "the return of a node after a flipped bit", func() error {
		err := f.undoIfRefused()
		for _, n := range t.site.stopped() { // earlier damage may have come to light only now
			err = errors.Join(err, n.restart(nil))
		}
		if _, ok := t.canLoseOne(ctx); !ok {
			return errors.Join(err, fmt.Errorf("`tagma status` allows no node to stop after the flip of %v", f.Bit))
		}
		return errors.Join(err, t.compareReplicas(ctx))
	}); err != nil {
		return err
	}
	if f.said == "" {
		t.printf("%v: harmless or repaired", f.Bit)
	} else {
		t.printf("%v: refused: %.240s", f.Bit, f.said)
	}
	return t.writeWithout(ctx, t.site.others(t.random)[0])
}

// compareReplicas has every replica read all keys.
func (t *turn) compareReplicas(ctx context.Context) error {
	all, err := query[keyspaces](ctx, t, "keyspace", "ls")
	for _, k := range all.Keyspaces {
		c := t.client.Keyspace(k.Name)
		asking, cancel := context.WithTimeout(ctx, callTimeout)
		answers := c.Survey(asking, kv.Range{Interval: allKeys}.Encode())[0]
		cancel()
		if _, liars := client.Agreed(answers, c.Config().Size().Weak()); len(liars) > 0 {
			return model.Outcomes.Violated("the replicas %v of %s contradict the others", liars, k.Name)
		} else if slices.ContainsFunc(answers, func(a client.Answer) bool { return a.Reply == nil }) || len(answers) == 0 {
			return fmt.Errorf("not every replica of %s has answered", k.Name)
		}
	}
	return err
}
