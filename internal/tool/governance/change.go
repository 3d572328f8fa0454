package governance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const retireKeysAdvice = `the keys of the smaller groups can still forge receipts, and mislead a client that knows only the genesis; once the resize is complete:
  1. give each of those nodes a new key (tagma start --renew, or tagma node replace), and destroy the old keys
  2. run tagma receipt anchor FILE, and have verifiers use tagma receipt verify --anchor FILE
  3. copy a current epochs file to the older client directories`

// Options say how a command is carried out.
type Options struct {
	Keys    admin.Keys
	Timeout time.Duration // of each step, and of waiting without Wait
	Propose string        // write a proposal to this new file, and change nothing
	Expires time.Duration // of that proposal
	Wait    bool          // until the change is complete, however long that takes
	Force   bool          // skip the quorum and reachability checks
	Faulty  []int         // nodes whose signs of life a recovery ignores

	// OwnProgram says that the command is one of a program with its own machine, whose name takes the place of tagma in `tagma start`.
	OwnProgram bool

	// Announce is told what the cluster has accepted, and Notice of warnings and progress.
	// Both may be nil. A failure to print does not stop the command.
	Announce func(text string)
	Notice   func(text string)
}

// Change is one operator command.
type Change struct {
	Before *directory.Snapshot // the directory that the command follows
	Report Report

	options Options
	conn    *admin.Conn
	// create makes local directories for new keys, once the command has passed its checks.
	create []func(context.Context) error
	// confines says that the new client keys are confined to keyspaces.
	confines bool
}

// The values of Report.State.
const (
	Proposed = "proposed"
	Accepted = "accepted"
	Complete = "complete"
)

// Report is the JSON output of an operator command.
type Report struct {
	Format   int      `json:"format"`
	State    string   `json:"state"` // proposed, accepted or complete
	Command  string   `json:"command"`
	Proposal string   `json:"proposal,omitempty"` // the file
	Nodes    []int    `json:"nodes,omitempty"`    // IDs of added nodes
	Dirs     []string `json:"dirs,omitempty"`     // that were created
	Warning  string   `json:"warning,omitempty"`  // why the command may not be what was meant
	Notes    []string `json:"notes,omitempty"`    // warnings and next steps for the operator
	*Replacement

	FaultTolerance health.Impact  `json:"fault_tolerance,omitzero"`
	InDoubt        *health.Doubts `json:"in_doubt,omitempty"` // after a recovery that may lose writes
}

// Begin reads the current directory.
func Begin(ctx context.Context, conn *admin.Conn, o Options) (_ *Change, err error) {
	c := &Change{Report: Report{Format: 1}, options: o, conn: conn}
	if c.Before, err = conn.Directory(ctx); err == nil && c.Before.Redacted {
		err = advice.Refuse("name an operator's directory with --dir", "a client key that is confined to keyspaces cannot check a change of the cluster")
	}
	return c, err
}

// Proposes reports whether the command is only written to a file.
func (c *Change) Proposes() bool { return c.options.Propose != "" }

// Note adds a next step for the operator to the summary.
func (c *Change) Note(format string, args ...any) {
	c.Report.Notes = append(c.Report.Notes, fmt.Sprintf(format, args...))
}

func (c *Change) announce(text string) {
	if c.options.Announce != nil {
		c.options.Announce(text)
	}
}

// Execute writes a proposal for the command, or signs, submits and follows it.
func (c *Change) Execute(ctx context.Context, command directory.Command) error {
	if raw := codec.Encode(&directory.Proposal{Command: command}); codec.DecodePortable(raw, new(directory.Proposal)) != nil && codec.Decode(raw, new(directory.Proposal)) == nil {
		return advice.Refuse("choose a name without it", "the command has a character that is newer than Unicode 15")
	}
	return c.execute(ctx, command)
}

// Submit checks a signed proposal, has the cluster execute it, and follows it.
func (c *Change) Submit(ctx context.Context, p *directory.Proposal) error {
	if err := c.conn.Check(c.Before, p); err != nil {
		return err
	}
	return c.submit(ctx, p)
}

func (c *Change) execute(ctx context.Context, command directory.Command) error {
	if c.Proposes() {
		return c.writeProposal(ctx, c.conn.Propose(c.Before, command, c.options.Expires))
	}
	signer, err := c.soleOperator(c.Before.Head)
	if err != nil {
		return err
	}
	p, err := c.conn.Approve(c.Before, command, signer)
	if err != nil {
		return err
	}
	return c.submit(ctx, p)
}

// soleOperator returns the operator's key if its signature alone is enough.
func (c *Change) soleOperator(head *directory.Head) (files.Key, error) {
	if head.Threshold > 1 {
		return nil, advice.Refuse("run the command with --propose FILE, then `tagma proposal sign` and `tagma proposal submit`",
			"this cluster needs the signatures of %d operators", head.Threshold)
	}
	return c.options.Keys.OperatorSigner(head)
}

func (c *Change) preview(after *directory.Snapshot) health.Preview {
	return health.Preview{Before: c.Before, After: after, Conn: c.conn, Timeout: c.options.Timeout, Faulty: c.options.Faulty}
}

// PreviewError says why the directory would refuse a command, and may end with a next step.
// Its text is made by this program, which puts the names in it in double quotes.
type PreviewError struct{ error }

// Unwrap returns the directory's error.
func (e PreviewError) Unwrap() error { return e.error }

// prepare refuses a command that the cluster would refuse or that would harm it, and
// otherwise creates the command's local directories.
func (c *Change) prepare(ctx context.Context, command directory.Command) error {
	after, err := c.Before.Preview(command, time.Now().UnixMilli())
	if x, ok := command.(*directory.SetNodeState); ok && errors.Is(err, directory.ErrTooFewNodes) && x.State == directory.Leaving {
		err = fmt.Errorf("%w; to put another host in its place, use `tagma node replace %d`", err, x.Nodes[0]) // the directory's own text is replicated
	}
	if err != nil {
		return PreviewError{err}
	}
	if err := admin.CheckAddresses(c.Before.Nodes, after.Nodes, c.options.Force); err != nil {
		return advice.Usage("give the HOST:PORT at which the other nodes reach the new one", "%v", err)
	}
	if size := quorum.Size(after.Head.GroupSize); int(size) != c.Before.Head.GroupSize {
		if err := files.CheckGroupSize(c.conn.Genesis(), size); err != nil {
			return err
		}
		if size.F() > quorum.Size(c.Before.Head.GroupSize).F() {
			c.Note(retireKeysAdvice)
		}
	}
	if !c.options.Force && !c.Proposes() { // a proposal is checked when it is submitted
		if err := Check(ctx, c.preview(after), command); err != nil {
			return err
		}
	}
	if c.Report.FaultTolerance, err = impactOf(ctx, c.Before, command); err != nil {
		return err
	}
	c.forecastRoom(ctx, after, command)
	if err := admin.Interrupted(ctx); err != nil {
		return err
	}
	if c.options.Notice != nil {
		for _, line := range c.Report.FaultTolerance.WarningLines() {
			c.options.Notice(line)
		}
	}
	for _, n := range after.Nodes[len(c.Before.Nodes):] {
		c.Report.Nodes = append(c.Report.Nodes, n.ID)
		c.Note("%s gets the node ID %d", n.Address, n.ID)
	}
	if c.Report.Nodes != nil && after.Policy.Settings.Rebalance == 0 {
		c.Note("rebalancing is off: new nodes get replicas only for repairs, until `tagma group resize` or `tagma config set rebalance on`")
	} else if c.Report.Nodes != nil {
		c.Note("rebalancing is on: the cluster moves replicas to new nodes once they run, and may form more groups")
	}
	c.Report.Command = command.String()
	outcome.Watch(ctx, c.Report.Dirs...)
	for _, create := range c.create {
		if err := create(ctx); err != nil {
			return err
		}
		if err := admin.Interrupted(ctx); err != nil && len(c.create) > 1 { // a fleet takes seconds
			return notSubmitted(c.Report.Dirs, err)
		}
	}
	return nil
}

func (c *Change) writeProposal(ctx context.Context, p *directory.Proposal) error {
	if _, err := os.Lstat(c.options.Propose); err == nil { // before any directory is created
		return advice.Refuse("name a new file with --propose", "%s: %w", c.options.Propose, fs.ErrExist)
	}
	if err := c.prepare(ctx, p.Command); err != nil {
		return err
	}
	if err := admin.WriteProposal(ctx, c.options.Propose, p); err != nil {
		return notSubmitted(c.Report.Dirs, err)
	}
	if c.Report.Warning != "" {
		c.Note("%s", c.Report.Warning)
	}
	c.Report.State, c.Report.Proposal = Proposed, c.options.Propose
	return nil
}

// Summary says what the command does, and what is left for the operator to do.
func (c *Change) Summary() string {
	return strings.Join(slices.Concat([]string{c.Report.Command}, c.Report.FaultTolerance.EffectLines(), c.Report.Notes), "\n")
}

func (c *Change) submit(ctx context.Context, p *directory.Proposal) error {
	if err := c.prepare(ctx, p.Command); err != nil {
		return err
	}
	c.Report.InDoubt = c.preview(nil).AskDoubts(ctx, entryOf(p.Command).lossy)
	if c.Report.InDoubt != nil {
		c.Note("%s", c.Report.InDoubt)
	}
	if err := c.conn.Submit(ctx, p); err != nil {
		return notSubmitted(c.Report.Dirs, err)
	}
	return c.finish(ctx, p.Command)
}

// notSubmitted says what a failed command means for the directories that it created.
// While the cluster may still register their keys, they must be kept.
func notSubmitted(dirs []string, err error) error {
	switch list := strings.Join(dirs, ", "); {
	case len(dirs) == 0:
		return err
	case client.Unknown(err):
		return advice.Wrap(err, "keep "+list+", and look for its key in `tagma node ls` or `tagma client ls`; if it does not appear, try again with another --out",
			"whether the new key was registered is not known: %v", err)
	default:
		return advice.Wrap(err, "delete "+list+" and try again", "%v", err)
	}
}

// finish reports an accepted command. Without --wait it waits, until the timeout,
// only for commands that copy no data.
func (c *Change) finish(ctx context.Context, command directory.Command) (err error) {
	c.announce(c.Summary())
	if !c.options.Wait {
		var cancel context.CancelFunc
		ctx, cancel = sshagent.WithTimeout(ctx, c.options.Timeout)
		defer cancel()
	}
	if accepted := entryOf(command).accepted; accepted != nil {
		command, err = accepted(ctx, c, command)
	} else if !c.options.Wait {
		command = nil
	}
	if err != nil {
		return err
	}
	c.Report.State = Accepted
	if command == nil {
		return nil
	}
	return c.Follow(ctx, command)
}

// Follow shows the progress of an accepted command until it is complete.
func (c *Change) Follow(ctx context.Context, command directory.Command) error {
	if err := Wait(ctx, c.conn, command, c.showProgress(ctx)); err != nil {
		return err
	}
	c.Report.State = Complete
	return nil
}

// showProgress returns a function that prints what remains, at most every two seconds.
func (c *Change) showProgress(ctx context.Context) func(*directory.Snapshot, string) {
	const interval, maxDetails = 2 * time.Second, 4
	began, shown := time.Now(), time.Now()
	return func(s *directory.Snapshot, remaining string) {
		if time.Since(shown) < interval || c.options.Notice == nil {
			return
		}
		lines := []string{fmt.Sprintf("[%v] %s", time.Since(began).Round(time.Second), remaining)}
		if shortages := health.ShortagesOf(s); shortages != nil {
			lines = append(lines, fmt.Sprintf("copies wait for disk space: %s; see `tagma status`", shortages))
		}
		for _, m := range health.Moves(ctx, c.conn, s, time.Second) {
			lines = append(lines, m.String())
		}
		for _, g := range s.LiveGroups() {
			if (g.Resizing() || g.Status.Number == 0) && len(lines) <= maxDetails {
				lines = append(lines, fmt.Sprintf("group %d on nodes %v: %s%s", g.ID, g.Seats.Nodes, health.PlacementOf(s, g).Changes[0], health.Learner(ctx, c.conn, g)))
			}
		}
		if ctx.Err() == nil { // otherwise the queries were cut short
			c.options.Notice(strings.Join(lines[:min(len(lines), 1+maxDetails)], "\n  "))
		}
		shown = time.Now()
	}
}
