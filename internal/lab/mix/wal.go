package mix

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// walBit chooses a bit in the files of a stopped node's WAL that match a pattern.
func (t *turn) walBit(dir, pattern string) (inject.Bit, error) {
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(testbed.FilesIn(filepath.Join(dir, "log")))), func(path string) bool {
		matches, _ := filepath.Match(pattern, filepath.Base(path)) // the pattern is valid
		return !matches
	})
	bit, err := inject.RandomBit(paths, t.random)
	if err == nil {
		t.log.Printf("%s: %v", t.name, bit)
	}
	return bit, err
}

// zeroSector damages the WAL of a correct node, which must repair it and keep its key.
func (t *turn) zeroSector(ctx context.Context) error {
	return t.strike(ctx, t.site.others(t.random), func(n *node) error {
		err := n.restart(func() error {
			if !exists(filepath.Join(n.Dir, "log", "manifest.spare")) {
				return errors.New("the node has no WAL, or one of a release without parity")
			}
			bit, err := t.walBit(n.Dir, pick(t.random, "*.segment", "*.segment", "*.segment", "manifest"))
			if err != nil {
				return err
			}
			return bit.ZeroSector(pick[int64](t.random, 512, 4096))
		})
		if err != nil {
			return err
		}
		err = t.hold(ctx, n)
		return cmp.Or(n.checkWAL(), err)
	})
}

// zeroPages kills all nodes, and zeroes a page of 16 KiB in the WAL of each. They must all repair it.
func (t *turn) zeroPages(ctx context.Context) error {
	defer t.start()()
	var damaged []*node
	err := t.site.restartAll(func(n *node) error {
		if n.faulty() || !exists(filepath.Join(n.Dir, "log", "manifest.spare")) {
			return nil
		}
		bit, err := t.walBit(n.Dir, "*.segment")
		if err != nil {
			return err
		}
		damaged = append(damaged, n)
		return bit.ZeroSector(16 << 10)
	})
	if err != nil {
		return err
	}
	err = t.hold(ctx)
	for _, n := range damaged {
		err = cmp.Or(n.checkWAL(), err)
	}
	return err
}

func (n *node) checkWAL() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Run != nil && strings.Contains(n.Run.Log(), "WAL is corrupt") {
		return model.Bystanders.Violated("node %v has not repaired one bad sector or page of its WAL", n)
	}
	return nil
}

// ruinWAL zeroes more of the suspect's WAL than parity restores.
func (t *turn) ruinWAL(ctx context.Context) error {
	return t.damage(ctx, func(dir string) error {
		bit, err := t.walBit(dir, "*.segment")
		if err != nil {
			return err
		}
		return bit.ZeroSector(64 << 10)
	})
}
