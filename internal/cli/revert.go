package cli

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/internal/tool/revert"
)

const revertHelp = `Revert returns a keyspace, a table or a prefix to an earlier time while it serves.
It puts the old value of each key that has changed since, and then deletes the keys
that did not exist. Without --yes, it only lists what it would do.

These are ordinary writes: watchers see them, and a revert can itself be reverted.
It may also undo the writes of the second before --at.
The writes of the whole second of --until stay, so give a time after the mistake's end.
Users, roles and leases stay as they are.

Revert keeps every write that follows its plan. If that would undo only a part of a
transaction, such as one side of a transfer, it refuses. Stop the writers and repeat it,
or give --partial to leave those keys. Each write to a DynamoDB table with an index is
a transaction. Revert restores the keys of all transactions at once, if they fit into
one transaction. Otherwise it restores them one by one, and stops halfway if somebody
writes one of them meanwhile. Stop that writer, cancel the plan, and revert again.

With --client, revert undoes only the changes of one client key, whatever their cause.
A key gets back the version that the client has replaced, even if the client has attached
a lease, and no other writer's change is undone. Give the client's name, which outlasts
its revocation, or its key as tagma history prints it. --by-user narrows that to one user.
Revoke a stolen key first. Revert refuses a time from before writers were recorded.

Before its first write, revert saves a plan with the old values, unencrypted, and it
deletes that file when it has finished. If it is interrupted, repeat the command to
finish that plan, or give --cancel, which keeps what it has written.
An age such as 10m continues a plan only within an hour; later, give the plan's time.

If a quota or full disks refuse a put, revert makes its deletes first, and then stops.
Run the compactions that it prints to free their space, and repeat the command. The plan
then has the only copy of the old values, and --cancel deletes it. The deletes of
transactions wait while a put of a transaction remains, unless you give --partial.

Revert lists the keys that it leaves as they are, and then exits with code 4:

  changed      the key was written or restored after the plan
  later        it was written again after --until
  leased       it has or had a lease, so it may be a lock; see --leased
  lock         it is a key of tagma lock or elect, or of etcd's, even with --leased
  lease-ended  with --leased, its old lease has ended; lease-full: that has too many keys
  permanent    it was put with the right create, and its keyspace is permanent
  too-large    its old value exceeds the cluster's limit on requests
  unproven     it is missing, and after a compaction or a restore the history cannot
               show that nobody has put and deleted it since the plan; the plan then
               stays until you give --recreate or --cancel

With --client, it also lists these keys, whose transactions may be undone in part:

  overwritten  another writer has written the key after the client, so it is left
  interleaved  the client has then written it again, so it gets that writer's version

In a DynamoDB table, revert writes only items, and the indexes and the stream follow.
It also leaves an item whose old version has expired (expired) or is refused by an
index (index), and a row that is no item (not-an-item).

With -w json, it prints one object for each listed key, and then one with the counts.`

// revertFlags are the flags of revert.
type revertFlags struct {
	at, until        timeFlag
	prefix, plan     string
	client, byUser   string
	yes, cancel      bool
	leased, recreate bool
	partial          bool
}

func (a *app) revertCmd() *cobra.Command {
	var flags revertFlags
	cmd := &cobra.Command{
		Use:   "revert",
		Short: "Return a keyspace, a table or a prefix to an earlier time, or undo one client",
		Long:  revertHelp,
		Example: `  tagma revert --at 10m                    # list what has changed in ten minutes
  tagma revert --at 2026-03-01T14:05:00Z --table orders --yes
  tagma revert --at 1h --until 40m --prefix users/ --yes
  tagma revert --at 1h --client nightly-job --table orders --yes
  tagma revert --at 1h --client gateway --by-user ann
  tagma revert --table orders --cancel     # give up an unfinished revert`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r := &reverter{app: a, revertFlags: flags, scope: revert.Scope{Keyspace: a.keyspace, Table: string(a.table), Prefix: []byte(flags.prefix)}}
			return r.start(cmd.Context())
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	f := cmd.Flags()
	f.Var(&flags.at, "at", "the `time` to return to, in RFC 3339 or as an age such as 10m")
	f.Var(&flags.until, "until", "only keys that changed before this `time`, and were not written again")
	f.StringVar(&flags.prefix, "prefix", "", "only keys with this `prefix`")
	f.StringVar(&flags.client, "client", "", "only the changes of the client key with this `name`, or with this public key")
	f.StringVar(&flags.byUser, "by-user", "", "only the changes that --client has made as this `user`")
	f.BoolVar(&flags.yes, "yes", false, "write the old values")
	f.BoolVar(&flags.leased, "leased", false, "include keys whose lease still lives; a lock of your own design may then get two holders")
	f.BoolVar(&flags.recreate, "recreate", false, "also put the unproven keys, which may undo a delete that followed the plan")
	f.BoolVar(&flags.partial, "partial", false, "leave keys that were written after the plan, even if that undoes a transaction in part")
	f.StringVar(&flags.plan, "plan", "", "`file` for the plan (default: one in the client directory)")
	f.BoolVar(&flags.cancel, "cancel", false, "delete the plan of an unfinished revert")
	return cmd
}

// reverter is one run of revert.
type reverter struct {
	*app
	revertFlags
	scope   revert.Scope
	culprit revert.Client // zero without --client
}

func (r *reverter) checkArguments() error {
	switch {
	case r.cmd.Flags().Changed("prefix") && r.prefix == "": // --prefix "$UNSET" must not revert everything
		return usage("omit --prefix to revert all keys", "the prefix is empty")
	case r.cmd.Flags().Changed("plan") && r.plan == "":
		return usage("name a file, or omit --plan", "the plan's name is empty")
	case r.cmd.Flags().Changed("client") && r.client == "":
		return usage("omit --client to revert the changes of all clients", "the client's name is empty")
	case r.cmd.Flags().Changed("by-user") && r.byUser == "":
		return usage("omit --by-user to revert all changes of the client", "the user's name is empty")
	case r.byUser != "" && r.client == "":
		return usage("add --client with the key that the user has written through, which `tagma history` shows", "--by-user needs --client")
	case !r.at.given() && !r.cancel:
		return usage("give a time such as 2026-03-01T14:05:00Z, or an age such as 10m", "revert needs --at")
	}
	return nil
}

func (r *reverter) start(ctx context.Context) error {
	if err := r.checkArguments(); err != nil {
		return err
	}
	if r.plan == "" {
		dir, err := files.FindClient(r.dir)
		if err != nil {
			return admin.NoCluster(r.dir)
		}
		r.plan = filepath.Join(dir, r.scope.FileName())
	}
	unfinished, err := revert.Find(r.plan, r.scope)
	if err != nil {
		return err
	}
	if unfinished != nil {
		defer unfinished.Close()
	}
	if r.cancel {
		return r.cancelPlan(ctx, unfinished)
	}
	if err := r.findCulprit(ctx); err != nil {
		return err
	}
	return r.withStoreOrItems(ctx, false, func(c *client.Client, s store) error { return r.revert(ctx, c, s, unfinished) })
}

func (r *reverter) cancelPlan(ctx context.Context, p *revert.Plan) error {
	if p == nil {
		return advice.Refuse("give the --keyspace, --table, --prefix and --plan of that revert", "there is no unfinished revert of %s", r.scope)
	}
	if err := p.Remove(); err != nil {
		return err
	}
	outcome.Changed(ctx, r.plan)
	report := struct {
		At        time.Time `json:"at"`
		Cancelled bool      `json:"cancelled"`
	}{p.Span().At, true}
	return r.tell(report, "cancelled the revert of %s to %s; what it has written stays", r.scope, report.At.Format(time.RFC3339))
}

// revert runs the unfinished plan, or a new one if that is nil.
func (r *reverter) revert(ctx context.Context, c *client.Client, s store, p *revert.Plan) error {
	definition, err := dynamoDBSchema(ctx, s)
	if err != nil {
		return err
	}
	table, _ := s.(*client.Table)
	target, err := revert.Open(c, table, r.scope, definition != nil)
	if err != nil {
		return err
	}
	span, err := r.span(ctx, s)
	if err != nil {
		return err
	}
	if p != nil {
		if err := r.checkRepetition(p.Span(), span); err != nil {
			return err
		}
		return r.runPlan(ctx, target, p, true)
	}
	if p, err = r.newPlan(ctx, target, span); err != nil {
		return err
	}
	defer p.Close()
	if err := r.checkCulprit(p); err != nil {
		return err
	}
	return r.runPlan(ctx, target, p, false)
}

func (r *reverter) span(ctx context.Context, s store) (revert.Span, error) {
	at, err := r.at.resolve(ctx, s)
	span := revert.Span{At: at.Truncate(time.Second).UTC(), Given: r.at.String() + " " + r.until.String()}
	span.By = revert.Author{Client: r.culprit.Key, User: []byte(r.byUser)}
	if err != nil || !r.until.given() {
		return span, err
	}
	until, err := r.until.resolve(ctx, s)
	if err != nil {
		return span, err
	}
	if span.Until = until.Truncate(time.Second).UTC(); !span.Until.After(span.At) {
		return span, usage("give a time before the mistake as --at, and one after it as --until", "--until must be at least a second later than --at")
	}
	return span, nil
}

// checkRepetition fails unless the command names the times and the client of the unfinished plan.
func (r *reverter) checkRepetition(planned, asked revert.Span) error {
	at := planned.At.Format(time.RFC3339)
	if asked.Repeats(planned) {
		r.notice("continuing the unfinished revert to %s, from the plan %s", at, r.plan)
		return nil
	}
	return advice.Refuse("see what remains with `"+r.command(planned)+"`, or "+r.giveUp(), //quoted: by those methods
		"a revert of %s to %s is unfinished", r.scope, at)
}

func (r *reverter) newPlan(ctx context.Context, target *revert.Target, span revert.Span) (*revert.Plan, error) {
	path := ""
	if r.yes {
		path = r.plan
		outcome.Watch(ctx, path)
	}
	bar := newProgress(r.err, "change", 0)
	defer bar.end()
	return target.Plan(ctx, path, span, func(changes int64) { bar.add(changes, 0) })
}

func (r *reverter) runPlan(ctx context.Context, target *revert.Target, p *revert.Plan, resumed bool) error {
	if p.Keys() > 0 && p.MaySplitTransactions() {
		r.warn(r.cmd, beforeUpgrade(p.Span().At)+" can be undone in part")
	}
	list := newRevertList(r, p.Keys())
	options := revert.Options{Write: r.yes, Leased: r.leased, Recreate: r.recreate, Partial: r.partial, Revoked: r.culprit.Revoked, Report: list.add}
	counts, err := target.Run(ctx, p, options)
	if ended := list.end(); err == nil {
		err = ended
	}
	if err == nil {
		err = r.summarize(p.Span(), counts, resumed)
	}
	if conflict, ok := errors.AsType[*revert.ConflictError](err); ok {
		return r.explainConflict(conflict, p, resumed)
	}
	if err != nil {
		return r.explainStop(err, p, resumed)
	}
	if !r.yes {
		return nil
	}
	// A command that is killed before it has printed its answer must find the plan again. A new plan would undo the writes since this one.
	if counts.Unproven == 0 {
		if err := p.Remove(); err != nil {
			return advice.Wrap(err, "delete that file", "the revert has finished, but its plan remains: %v", err)
		}
	}
	return judged(counts.Listed() == 0, nil)
}

// explainStop adds the ways in which a saved plan can go on.
func (r *reverter) explainStop(err error, p *revert.Plan, resumed bool) error {
	cause, next := advice.Split(err)
	if full, ok := errors.AsType[*revert.SpaceError](err); ok {
		cause, next = r.explainSpace(full, p)
	}
	switch {
	case errors.Is(err, revert.ErrForeignPlan):
		next = "give it up with `" + r.cancelCommand() + "`"
	case r.yes:
		finish := "finish the revert with `" + r.command(p.Span(), "--yes") + "`" //quoted: by that method
		finish += ", or " + r.giveUp()
		if next != "" {
			finish = next + "; then " + finish
		}
		next = finish
	case !resumed:
		return err
	}
	return advice.Wrap(err, next, "%s", cause)
}

// command returns the command line for the same revert, with absolute times. It names a client by its key, because a name can pass to another.
func (r *reverter) command(span revert.Span, more ...string) string {
	words := []string{"--at", span.At.Format(time.RFC3339)}
	if !span.Until.IsZero() {
		words = append(words, "--until", span.Until.Format(time.RFC3339))
	}
	if !span.By.IsZero() {
		words = append(words, "--client", span.By.Client.String())
	}
	if len(span.By.User) > 0 {
		words = append(words, "--by-user="+string(span.By.User))
	}
	given := recovercmd.GivenFlags(r.cmd, "at", "until", "client", "by-user", "yes", "recreate", "write-out")
	if r.recreate && !slices.Contains(more, "--recreate") {
		given = append(given, "--recreate")
	}
	return "tagma revert " + shell.Line(slices.Concat(words, given, more)...)
}

// giveUp offers to cancel a plan that could still be finished.
func (r *reverter) giveUp() string {
	const loss = "which loses the remaining old values for good if the history has been compacted"
	return "give it up with `" + r.cancelCommand() + "`, " + loss //quoted: by that method
}

func (r *reverter) cancelCommand() string {
	given := recovercmd.GivenFlags(r.cmd, "at", "until", "client", "by-user", "yes", "leased", "recreate", "partial",
		"user", "timeout", "via", "trust-age", "write-out")
	return "tagma revert " + shell.Line(append(given, "--cancel")...)
}
