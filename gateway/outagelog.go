package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

const (
	seeDoctor = "run `tagma doctor`"

	// spaceQuiet is the time without a refusal after which a lack of space may count as over. A keyspace
	// that hovers at its quota therefore gets one pair of lines.
	spaceQuiet = 5 * time.Second
)

// errSpaceAlarm is the cause of a lack of space that no write of this gateway has met yet.
var errSpaceAlarm = advice.Refuse(seeDoctor, "a quota is reached, or the disks of too many replicas are full")

// watchOutages logs, until the gateway stops, one line when the cluster stops serving some calls, and one when
// it serves them again. It also logs when another cluster has taken its place.
func (g *Gateway) watchOutages() {
	ctx, log, c := g.running, g.process.log, g.o.Client
	if g.keyspace != "" {
		log = log.With("keyspace", g.keyspace)
	}
	go g.writes.run(ctx, log, func(ctx context.Context) error { return orderNothing(ctx, c) }, g.quorum.lost)
	go g.noSpace.run(ctx, log, g.vitals.outOfSpace)
	go logQuorum(ctx, log, g.quorum, func() string { return explainNoQuorum(ctx, c) })
	go logSuccessions(ctx, log, c.Genesis)
}

// noteFailure takes the error of a call, which may be nil.
func (g *Gateway) noteFailure(err error) {
	if errors.Is(err, client.ErrNoSpace) {
		g.noSpace.note(err)
	} else if err != nil && !refused(err) {
		g.writes.suspect()
	}
}

func logQuorum(ctx context.Context, log *slog.Logger, m *quorumMonitor, explain func() string) {
	for {
		select {
		case <-m.current().Done():
		case <-ctx.Done():
			return
		}
		began := time.Now().Add(-quorumTimeout)
		log.Warn("no quorum; reads and writes fail", "cause", explain(), "next", seeDoctor)
		for m.lost() {
			if !async.Sleep(ctx, sharedInterval) {
				return
			}
		}
		log.Info("the quorum answers again", lasted(began))
	}
}

// logSuccessions logs each restore or rebuild that the client follows, which it may do without an outage.
func logSuccessions(ctx context.Context, log *slog.Logger, genesis func() *client.Genesis) {
	for old := genesis(); async.Sleep(ctx, quorumInterval); {
		now := genesis()
		if now != old && now.ID() != old.ID() {
			log.Info("followed a restore or a rebuild to a new cluster", "old_cluster", old.ID().String(), "new_cluster", now.ID().String())
		}
		old = now
	}
}

// explainNoQuorum says why reads get no agreed answer.
func explainNoQuorum(ctx context.Context, c *client.Client) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus}); err != nil {
		return causeOf(err)
	}
	return fmt.Sprintf("no read was answered for %v", quorumTimeout)
}

// spaceLog takes the refusals for lack of space. Its capacity is 1.
type spaceLog chan error

func (s spaceLog) note(refusal error) {
	select {
	case s <- refusal:
	default:
	}
}

func (s spaceLog) run(ctx context.Context, log *slog.Logger, outOfSpace func(context.Context) (bool, error)) {
	var began time.Time
	var quiet <-chan time.Time // nil while there is space
	for {
		select {
		case <-ctx.Done():
			return
		case refusal := <-s:
			if quiet == nil {
				began = time.Now()
				cause, next := advice.Split(refusal)
				log.Warn("writes are refused for lack of space", "cause", cause, "next", next)
			}
		case <-quiet:
			if full, err := outOfSpace(ctx); err == nil && !full {
				log.Info("writes are no longer refused for lack of space", lasted(began))
				quiet = nil
				continue
			}
		}
		quiet = time.After(spaceQuiet)
	}
}

func causeOf(err error) string {
	cause, _ := advice.Split(err)
	return cause
}

func lasted(since time.Time) slog.Attr {
	return slog.Duration("after", time.Since(since).Round(100*time.Millisecond))
}
