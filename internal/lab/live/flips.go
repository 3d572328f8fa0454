package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// flips damages the files of one replica.
type flips struct {
	binary string
	count  int
	out    io.Writer

	c *testbed.Cluster
	l *load

	damaged int // the replica: each in turn, for none may come back as a newcomer too often
}

func flipsCmd() *cobra.Command {
	f := &flips{}
	cmd := &cobra.Command{
		Use:   "flips",
		Short: "Flip a bit in a stopped replica's files and restart it",
		Long: `Flips corrupts one random bit in a stopped replica's WAL, state database or metadata
files, then restarts it. The replica may refuse to start, stop later, repair itself
or be unaffected, but it must never return data that contradicts the others. If it
refuses to start, the bit is restored and the replica must rejoin consensus.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			f.out = cmd.OutOrStdout()
			return setup{binary: f.binary, nodes: 4}.run(cmd.Context(), func(c *testbed.Cluster) error {
				return f.run(cmd.Context(), c)
			})
		},
	}
	cmd.Flags().StringVar(&f.binary, "tagma", "bin/tagma", "the `binary` to test")
	cmd.Flags().IntVar(&f.count, "count", 30, "`number` of bit flips")
	return cmd
}

func (f *flips) run(ctx context.Context, c *testbed.Cluster) (err error) {
	f.c = c
	if err := f.c.Start(f.c.All()); err != nil {
		return err
	}
	if f.l, err = startLoad(ctx, c.Dir, "", 0, 5*time.Millisecond); err != nil {
		return err
	}
	defer f.l.close()
	if err := f.c.Votes(ctx, f.c.All()); err != nil {
		return err
	}
	// Enough for rows on the disk, and for a cut of the log.
	if err := f.l.bulk(ctx, func(written int) bool { return written >= 80<<20 }); err != nil {
		return err
	}
	counts := map[string]int{}
	for n := range f.count {
		end, err := f.one(ctx, n)
		if err != nil {
			return fmt.Errorf("bit %d: %w", n+1, err)
		}
		counts[end]++
	}
	fmt.Fprintf(f.out, "%d bits turned: %d refused or stopped, %d came back as a newcomer, %d harmless or repaired; 0 wrong answers\n",
		f.count, counts[refused], counts[renewed], counts[harmless])
	_, err = f.l.check(ctx, make([]int, ledgerWriters))
	return err
}

// What a turned bit may lead to.
const (
	refused  = "refused"
	renewed  = "came back as a newcomer"
	harmless = "harmless or repaired"
)

// one turns one bit and finds out what comes of it.
func (f *flips) one(ctx context.Context, n int) (string, error) {
	if err := f.heal(ctx); err != nil {
		return "", err
	}
	f.damaged = n % len(f.c.Nodes)
	p := f.c.Nodes[f.damaged]
	if n%2 == 0 {
		p.Strike()
	} else {
		p.Signal(syscall.SIGTERM)
	}
	<-p.Gone
	bit, err := place(p.Dir, n)
	if err != nil {
		return "", err
	}
	if err := bit.Flip(); err != nil {
		return "", err
	}
	if err := f.c.Start([]int{f.damaged}); err != nil {
		return "", err
	}
	end := harmless
	err = f.c.Votes(ctx, []int{f.damaged})
	if err == nil {
		err = f.compare(ctx)
	}
	told := p.Log()
	if strings.Contains(told, "comes back under a new key") {
		end = renewed
	}
	var bad *testbed.Violation
	if errors.As(err, &bad) && p.Ended() {
		end = refused
		if err = bit.Flip(); errors.Is(err, fs.ErrNotExist) {
			err = nil // a file of rows that a start had no need of
		}
		if err == nil {
			err = f.c.Start([]int{f.damaged})
		}
		if err == nil {
			err = f.c.Votes(ctx, []int{f.damaged})
		}
	}
	name, _ := filepath.Rel(p.Dir, bit.Path)
	fmt.Fprintf(f.out, "%s, byte %d: %s", name, bit.Offset, end)
	if end == refused {
		fmt.Fprintf(f.out, ": %.240s", testbed.LastLine(told))
	}
	fmt.Fprintln(f.out)
	return end, err
}

// heal waits until all vote: what was damaged before may have come to light only now.
func (f *flips) heal(ctx context.Context) error {
	for id, p := range f.c.Nodes {
		if p.Ended() {
			if err := f.c.Start([]int{id}); err != nil {
				return err
			}
		}
	}
	return f.c.Votes(ctx, f.c.All())
}

// place is a random byte that is not zero, in a file of the log, of the rows, or in
// the folder itself, in turn.
func place(folder string, n int) (inject.Bit, error) {
	dir := filepath.Join(folder, []string{"log", "rows", "."}[n%3])
	entries, err := os.ReadDir(dir)
	if err != nil {
		return inject.Bit{}, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		info, err := e.Info()
		return err != nil || !info.Mode().IsRegular() || info.Size() == 0 || slices.Contains([]string{"log.txt", "pid", "LOCK"}, e.Name())
	})
	var paths []string
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	return inject.RandomBit(paths, rand.New(rand.NewPCG(rand.Uint64(), 0)))
}

// compare has every replica read all rows, and is a violation if the damaged one
// contradicts the others.
func (f *flips) compare(ctx context.Context) error {
	c, err := client.Open(client.Options{Dir: f.c.Dir, Keyspace: "ledger"})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var reads [][]byte
	for writer, end := range f.l.ledger.ends() {
		for row := 0; row < end; row += 2000 {
			reads = append(reads, kv.Range{Interval: kv.Interval{Key: ledgerKey(writer, row), End: ledgerKey(writer, row+2000)}}.Encode())
		}
	}
	for key := range 8 { // large ones
		reads = append(reads, kv.Range{Interval: kv.Interval{Key: fmt.Appendf(nil, "bulk/%d", key)}}.Encode())
	}
	for i, answers := range c.Survey(ctx, reads...) {
		agreed, liars := client.Agreed(answers, c.Config().Size().Weak())
		if len(liars) > 0 {
			return &testbed.Violation{What: fmt.Sprintf("replicas %v contradict the others in read %d", liars, i), Dir: f.c.Dir}
		}
		if agreed == nil {
			return fmt.Errorf("no f+1 replicas answered read %d of %d alike within %s", i, len(reads), patience)
		}
	}
	if f.c.Nodes[f.damaged].Ended() {
		return &testbed.Violation{What: "it stopped while it was asked", Dir: f.c.Dir}
	}
	return nil
}
