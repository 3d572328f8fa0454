package node

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

func (f *folder) confirmedAt() time.Time {
	return files.ReadConfirmation(f.Path, f.Genesis, f.Directory.Epoch.Config).Time
}

// checkTrust enforces Options.TrustAge.
func checkTrust(o Options, confirmed time.Time) error {
	switch elapsed := time.Since(confirmed); {
	case o.TrustAge < 0:
		return advice.Refuse("give a positive duration, or 0 for no limit", "the trust age is %v", o.TrustAge)
	case o.TrustAge > 0 && elapsed > o.TrustAge:
		return advice.Refuse("copy the files "+files.EpochsFile+" and "+files.ConfirmedFile+" from an up-to-date client directory that you trust, or start once with a longer trust age",
			"%s: %w: it was last confirmed %v ago, and the trust age is %v", o.Dir, client.ErrTrustExpired, elapsed.Round(time.Second), o.TrustAge)
	}
	return nil
}

// keepTrust confirms the membership whenever a quarter of the trust age, or an hour, has
// passed. It stops the node when the trust age has.
func (n *Node) keepTrust(ctx context.Context, confirmed time.Time) {
	age, warned := n.o.TrustAge, false
	for pause := time.Duration(0); async.Sleep(ctx, pause); pause = min(time.Second, age/8) {
		if err := checkTrust(n.o, confirmed); err != nil {
			_ = n.act(func() error { return err }, nil) // Wait returns it
			return
		}
		asked := time.Now().Round(0) // the wall clock also runs while the computer sleeps
		if asked.Sub(confirmed) <= min(age/4, time.Hour) {
			continue
		}
		err := confirm(ctx, n.o, asked, min(probeTimeout, age-asked.Sub(confirmed)))
		if err == nil {
			confirmed = asked
		} else if !warned && ctx.Err() == nil {
			n.o.Log.Warn("cannot confirm the membership; retrying", "expires", confirmed.Add(age).Format(time.RFC3339), "error", err)
		}
		warned = err != nil
	}
}

// confirm records that a quorum of group 0 answers in the epoch that the node has saved.
func confirm(ctx context.Context, o Options, asked time.Time, timeout time.Duration) error {
	f, err := openFolder(o.Dir)
	if err != nil {
		return err
	}
	c, err := f.open(f.Key, o)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := c.ControlPlane().Read(ctx, control.EncodeOp(0, &control.Version{})); err != nil {
		return err
	}
	saved := f.Directory.Epoch.Config
	if c.Config().Epoch != saved.Epoch {
		return errors.New("this node has not caught up with the current members")
	}
	return files.WriteConfirmation(o.Dir, saved, asked, f.Directory.Version)
}
