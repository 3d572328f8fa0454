package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/launch"
	"github.com/tagma-db/tagma/internal/tool/model"
)

const (
	operators   = 4                // that run commands at the same time
	callTimeout = 10 * time.Second // of one operation of a client or a command
)

// Options describe one run.
type Options struct {
	Binary   string // absolute path of tagma
	Dir      string // absolute path of an empty directory for the clusters, the logs and operations.log
	Seed     uint64
	Entries  []string
	Time     time.Duration // in which actions and faults begin; it is extended until each has had a turn
	Patience model.Patience
}

// run is what lasts through all clusters of a run.
type run struct {
	Options
	*journal

	host    string // a loopback address of its own, so that nobody takes the port of a stopped node
	disk    *disk  // nil without FullDisk
	numbers atomic.Int64

	client, reader    *client.Client
	gateway           *gateway
	shop, bank, vault *dataset // the vault has users, and is nil if no entry needs it
	transferred       atomic.Int64
	backups           shelf
	access            access

	outdated atomic.Bool // the cluster may still run the previous protocol version
	torn     atomic.Bool // a loss was announced, which can leave half a transaction
}

// turn is one execution of an action or a fault, on one cluster.
type turn struct {
	*run
	site          *site
	name          string
	random        *rand.Rand
	interruptible bool
}

func (r *run) turn(s *site, name string, number int) *turn {
	return &turn{run: r, site: s, name: name, random: source(r.Seed, name, strconv.Itoa(number))}
}

// as returns the turn under the name of another entry, whose work it needs.
func (t *turn) as(name string) *turn {
	other := *t
	other.name = name
	return &other
}

func (r *run) has(entry string) bool { return slices.Contains(r.Entries, entry) }

// unique returns a name that no other call returns, and that contains no other such name.
func (r *run) unique(prefix string) string { return fmt.Sprintf("%s%06d", prefix, r.numbers.Add(1)) }

func (r *run) path(relative ...string) string {
	return filepath.Join(r.Dir, filepath.Join(relative...))
}

// Run makes one run. An error means that it could not be completed, for another reason than a violation.
func Run(ctx context.Context, o Options) (Report, error) {
	file, err := os.Create(filepath.Join(o.Dir, "operations.log"))
	if err != nil {
		return Report{}, err
	}
	r := &run{Options: o, journal: newJournal(file), host: fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(254), rand.IntN(256))}
	r.log.Printf("seed %d, entries %s", o.Seed, strings.Join(o.Entries, ","))
	err = r.execute(ctx)
	if _, violated := errors.AsType[*model.Violation](err); violated {
		r.note("end", err)
		err = nil
	}
	if r.disk != nil {
		err = errors.Join(err, r.disk.unmount())
	}
	return r.report, errors.Join(cmp.Or(ctx.Err(), err), file.Close(), removeReserves(r.Dir))
}

func (r *run) execute(ctx context.Context) error {
	s, err := r.firstSite(ctx)
	if err != nil {
		return err
	}
	defer func() { s.close() }()
	defer r.closeClients()
	if err := r.turn(s, "setup", 0).populate(ctx); err != nil {
		return err
	}
	apps := r.startApplications(ctx)
	defer apps.stop()
	actions, faults := newDeck(r.Seed, selected(action, r.Entries)), newDeck(r.Seed, selected(fault, r.Entries))
	for left := r.Time; ; {
		began := time.Now()
		rebuild := r.disturb(ctx, s, left, actions, faults)
		if rebuild == nil {
			break
		}
		left -= time.Since(began)
		next, err := rebuild.carryOut(ctx)
		if err != nil {
			return err
		}
		s = next
	}
	return r.turn(s, "end", 0).finish(ctx, apps)
}

// disturb deals actions and faults for some time, or until an operator gives the cluster up. Faults
// run one at a time, so that each knows which groups must still serve.
func (r *run) disturb(ctx context.Context, s *site, d time.Duration, actions, faults *deck) *rebuild {
	ctx, s.giveUp = context.WithCancelCause(ctx)
	defer s.giveUp(nil)
	end := time.Now().Add(d)
	var lanes sync.WaitGroup
	for _, from := range append(slices.Repeat([]*deck{actions}, operators), faults) {
		lanes.Go(func() {
			for launch.Sleep(ctx, rand.N(2*time.Second)) && (time.Now().Before(end) || !actions.dealt() || !faults.dealt()) {
				e, number := from.take()
				if number == 0 {
					continue
				}
				t := r.turn(s, e.name, number)
				t.interruptible = r.has(entryInterrupt)
				r.note(e.name, e.do(t, ctx))
				from.putBack(e)
			}
		})
	}
	lanes.Wait()
	next, _ := errors.AsType[*rebuild](context.Cause(ctx))
	return next
}

// linger lets a state last for a few seconds, during which the turn's entry counts as under way.
func (t *turn) linger(ctx context.Context) {
	defer t.begin(t.name)()
	launch.Sleep(ctx, time.Duration(1000+t.random.IntN(4000))*time.Millisecond)
}
