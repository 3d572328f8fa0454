package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/quorum"
)

const (
	operatorTimeout = 30 * time.Second
	proposalExpiry  = 7 * 24 * time.Hour
	// directExpiry is the lifetime of a proposal that is submitted at once. It allows for
	// an operator's clock that is behind the cluster's.
	directExpiry = 10 * time.Minute
)

const retireKeysAdvice = `the keys of the smaller groups can still forge receipts, and mislead a client that knows only the genesis; once the resize is complete:
  1. give each of those nodes a new key (tagma start --renew, or tagma node replace), and destroy the old keys
  2. run tagma receipt anchor FILE, and have verifiers use tagma receipt verify --anchor FILE
  3. copy a current epochs file to the older client directories`

// change is one run of an operator command.
type change struct {
	*app
	operator, propose string
	expires           time.Duration
	wait, force       bool

	conn   *admin.Conn
	key    ed25519.PrivateKey // of conn
	before *directory.Snapshot
	// create makes local directories for new keys, once the command has passed its checks.
	create []func(context.Context) error
	notes  []string // next steps for the operator
	report changeReport
}

// changeReport is the JSON output of an operator command.
type changeReport struct {
	Format   int      `json:"format"`
	State    string   `json:"state"` // proposed, accepted or complete
	Command  string   `json:"command"`
	Proposal string   `json:"proposal,omitempty"` // the file
	Nodes    []int    `json:"nodes,omitempty"`    // IDs of added nodes
	Dirs     []string `json:"dirs,omitempty"`     // that were created
	Warning  string   `json:"warning,omitempty"`  // why the command may not be what was meant
	*replacement

	FaultTolerance health.Impact `json:"fault_tolerance,omitzero"`
}

// commandBuilder turns the arguments of an operator command into what operators sign.
type commandBuilder func(c *change, args []string) (directory.Command, error)

// changeCmd completes cmd as an operator command.
func (a *app) changeCmd(cmd *cobra.Command, build commandBuilder) *cobra.Command {
	c := a.newChange(cmd)
	cmd.Flags().StringVar(&c.propose, "propose", "", "write an unsigned proposal to this new `file`, and change nothing")
	cmd.Flags().DurationVar(&c.expires, "expires", proposalExpiry, "with --propose, how long the proposal stays valid")
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		if err := c.checkProposalFlags(cmd); err != nil {
			return err
		}
		return c.connect(cmd, func(ctx context.Context, legacy error) error {
			command, err := build(c, given)
			replace, isReplace := command.(*directory.ReplaceNode)
			switch {
			case err != nil:
				return err
			case legacy == nil:
				return c.execute(ctx, command)
			case isReplace && c.propose == "":
				return c.replaceDirectly(ctx, replace)
			}
			return legacy
		})
	}
	return cmd
}

func (c *change) checkProposalFlags(cmd *cobra.Command) error {
	if c.expires <= 0 {
		return usage("use a duration such as 48h", "--expires %v is not positive", c.expires)
	}
	if cmd.Flags().Changed("propose") && c.propose == "" {
		return usage("name the file to write", "--propose is empty")
	}
	return nil
}

func (a *app) newChange(cmd *cobra.Command) *change {
	c := &change{app: a, report: changeReport{Format: 1}}
	a.adminFlags(cmd, operatorTimeout)
	operatorFlag(cmd, &c.operator)
	cmd.Flags().BoolVar(&c.wait, "wait", false, "show progress until the change is complete, however long that takes")
	return c
}

// forcible adds --force to a command that changes members.
func forcible(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("force", false, "skip the quorum and reachability checks")
	return cmd
}

// connect reads the current directory and calls use. If the cluster has no directory
// yet, use gets the error that says so, and c.before follows from the genesis.
func (c *change) connect(cmd *cobra.Command, use func(ctx context.Context, legacy error) error) error {
	c.force, _ = cmd.Flags().GetBool("force") // false where there is no such flag
	dir := c.connectionDir(c.operator)
	return c.withConn(dir, func(conn *admin.Conn) (err error) {
		var legacy error
		c.conn = conn
		if c.key, err = client.ReadKey(filepath.Join(dir, client.KeyFile)); err != nil {
			return err
		}
		if c.before, err = conn.Directory(cmd.Context()); errors.Is(err, admin.ErrNoDirectory) {
			legacy = err
			c.before, _, err = conn.View(cmd.Context())
		}
		if err != nil {
			return err
		}
		return use(cmd.Context(), legacy)
	})
}

func (c *change) execute(ctx context.Context, command directory.Command) error {
	head := c.before.Head
	p := &directory.Proposal{Cluster: c.conn.Genesis().ID(), Previous: head.LastCommand, Command: command}
	if c.propose != "" {
		p.Expires = time.Now().Add(c.expires).UnixMilli()
		return c.writeProposal(ctx, p)
	}
	signer, err := c.soleOperator(head)
	if err != nil {
		return err
	}
	p.Expires = time.Now().Add(directExpiry).UnixMilli()
	p.Sign(signer)
	return c.submit(ctx, p)
}

// soleOperator returns the operator's key if its signature alone is enough.
func (c *change) soleOperator(head *directory.Head) (auth.Signer, error) {
	if head.Threshold > 1 {
		return nil, advice.Refuse("run the command with --propose FILE, then `tagma proposal sign` and `tagma proposal submit`",
			"this cluster needs the signatures of %d operators", head.Threshold)
	}
	return c.operatorSigner(head, c.operator)
}

// prepare refuses a command that the cluster would refuse or that would harm it, and
// otherwise creates the command's local directories.
func (c *change) prepare(ctx context.Context, command directory.Command) error {
	after, err := c.before.Preview(command, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	if err := admin.CheckAddresses(c.before.Nodes, after.Nodes, c.force); err != nil {
		return usage("give the HOST:PORT at which the other nodes reach the new one", "%v", err)
	}
	if size := quorum.Size(after.Head.GroupSize); int(size) != c.before.Head.GroupSize {
		if err := files.CheckGroupSize(c.conn.Genesis(), size); err != nil {
			return err
		}
		if size.F() > quorum.Size(c.before.Head.GroupSize).F() {
			c.notes = append(c.notes, retireKeysAdvice)
		}
	}
	if !c.force && c.propose == "" { // a proposal is checked when it is submitted
		if err := health.CheckQuorum(ctx, c.conn, after, command, c.timeout); err != nil {
			return err
		}
	}
	if c.report.FaultTolerance, err = health.ImpactOf(ctx, c.before, command); err != nil {
		return err
	}
	if err := admin.Interrupted(ctx); err != nil {
		return err
	}
	for _, line := range warningLines(c.report.FaultTolerance) {
		c.notice("%s", line)
	}
	for _, n := range after.Nodes[len(c.before.Nodes):] {
		c.report.Nodes, c.notes = append(c.report.Nodes, n.ID), append(c.notes, fmt.Sprintf("%s gets the node ID %d", n.Address, n.ID))
	}
	if c.report.Nodes != nil && after.Policy.Settings.Rebalance == 0 {
		c.notes = append(c.notes, "rebalancing is off: new nodes stay spares until `tagma group resize` or `tagma config set rebalance on`")
	}
	c.report.Command = command.String()
	for _, create := range c.create {
		if err := create(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *change) writeProposal(ctx context.Context, p *directory.Proposal) error {
	if err := c.prepare(ctx, p.Command); err != nil {
		return err
	}
	if err := files.WriteFile(c.propose, admin.ProposalText(p), 0o644); err != nil {
		return notSubmitted(c.report.Dirs, advice.Refuse("name a new file with --propose", "%v", err))
	}
	if c.report.Warning != "" {
		c.notes = append(c.notes, c.report.Warning)
	}
	c.report.State, c.report.Proposal = "proposed", c.propose
	return c.tell(c.report, "%s\nwrote %s; have %d of the operators run `tagma proposal sign` on it, then run `tagma proposal submit`",
		c.summary(), c.propose, c.before.Head.Threshold)
}

func (c *change) summary() string {
	return strings.Join(slices.Concat([]string{c.report.Command}, effectLines(c.report.FaultTolerance), c.notes), "\n")
}

func (c *change) submit(ctx context.Context, p *directory.Proposal) error {
	if err := c.prepare(ctx, p.Command); err != nil {
		return err
	}
	if err := c.conn.Submit(ctx, p); err != nil {
		return notSubmitted(c.report.Dirs, err)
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
func (c *change) finish(ctx context.Context, command directory.Command) (err error) {
	if c.format != "json" {
		err = printLine(c.out, "%s", c.summary())
	}
	if !c.wait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	wait := c.wait
	switch x := command.(type) {
	case *directory.ReplaceNode:
		err = cmp.Or(err, c.awaitReplacement(ctx, x))
	case *directory.RevokeClient:
		wait = x.Key != auth.NewSigner(c.key).Public() // a retired key cannot follow the change
	case *directory.ChangeOperators:
		wait = !slices.ContainsFunc(x.Remove, func(o directory.Operator) bool { return o.Key == auth.NewSigner(c.key).Public() })
	case *directory.PutClient, *directory.Configure, *directory.RunTask, *directory.Condemn, *directory.Upgrade, *directory.AbortMove:
		wait = true
	}
	if err != nil {
		return err
	}
	if c.report.State = "accepted"; !wait {
		return c.tell(c.report, "accepted; `tagma status` shows the progress")
	}
	if err := c.conn.Wait(ctx, command, c.showProgress(ctx)); err != nil {
		return err
	}
	c.report.State = "complete"
	return c.tell(c.report, "%s", cmp.Or(c.report.Warning, "complete"))
}

// showProgress returns a function that prints what remains, at most every two seconds.
func (c *change) showProgress(ctx context.Context) func(*directory.Snapshot, string) {
	const interval, maxDetails = 2 * time.Second, 4
	began, shown := time.Now(), time.Now()
	return func(s *directory.Snapshot, remaining string) {
		if time.Since(shown) < interval || c.format == "json" {
			return
		}
		lines := []string{fmt.Sprintf("[%v] %s", time.Since(began).Round(time.Second), remaining)}
		for _, m := range health.Moves(ctx, c.conn, s, time.Second) {
			lines = append(lines, m.String())
		}
		for _, g := range s.LiveGroups() {
			if (g.Resizing() || g.Status.Number == 0) && len(lines) <= maxDetails {
				lines = append(lines, fmt.Sprintf("group %d on nodes %v: %s%s", g.ID, g.Seats.Nodes, health.PlacementOf(s, g).Changes[0], health.Learner(ctx, c.conn, g)))
			}
		}
		if ctx.Err() == nil { // otherwise the queries were cut short
			c.notice("%s", strings.Join(lines[:min(len(lines), 1+maxDetails)], "\n  "))
		}
		shown = time.Now()
	}
}

func operatorFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "operator", "", "`directory` with the operator key (default: operator in --dir, or --dir itself)")
}

// operatorDir resolves the --operator flag.
func (a *app) operatorDir(flag string) string {
	if nested := filepath.Join(a.dir, "operator"); flag != "" || files.Exists(nested, client.KeyFile) || !files.Exists(a.dir, client.KeyFile) {
		return cmp.Or(flag, nested)
	}
	return a.dir
}

// operatorSigner reads an operator's key. With a head, it must be one that the head lists.
func (a *app) operatorSigner(head *directory.Head, flag string) (auth.Signer, error) {
	const next = "name the operator directory with --operator"
	dir := a.operatorDir(flag)
	key, err := client.ReadKey(filepath.Join(dir, client.KeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, advice.Refuse(next, "there is no operator key in %s", dir)
	}
	if err != nil {
		return nil, err
	}
	signer := auth.NewSigner(key)
	if head != nil && !head.IsOperator(signer.Public()) {
		return nil, advice.Refuse(next, "the key in %s is not an operator key of this cluster", dir)
	}
	return signer, nil
}
