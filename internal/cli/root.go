package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/machine"
)

// Exit codes.
const (
	exitDone    = outcome.ExitDone
	exitFailed  = outcome.ExitFailed
	exitUsage   = outcome.ExitUsage
	exitUnknown = outcome.ExitUnknown
	exitBad     = outcome.ExitBad
)

const exitCodeHelp = `Exit codes:
  0  success
  1  the command failed and changed nothing
  2  usage error
  3  outcome unknown: the operation may still take effect, even after a later read;
     or it took effect, wholly or in part, and then failed, if the error says so
  4  a check ran and found a problem`

const defaultDir = "./tagma-demo"

// app is one run of the binary: its streams and the flags that commands share.
type app struct {
	in       io.Reader
	out, err io.Writer
	line     []string // the arguments of the command line
	record   outcome.Record
	cmd      *cobra.Command // the one that runs

	machine machine.Machine // of a program with its own; nil in tagma
	invoked string          // the first word of that program's command line

	dir      string
	keyspace string
	table    tableFlag
	raw      bool // use the rows of a DynamoDB table instead of its items
	user     string
	timeout  time.Duration
	routing  routingFlags
	format   string // of the output: simple, json, table or fields
	running  bool   // flags and arguments were understood

	createsDir bool // dir names a cluster to create, so no suggested command repeats it
}

// input is standard input until ctx ends: a signal ends the command also while it
// waits for what nobody types.
func (a *app) input(ctx context.Context) io.Reader { return interruptible(ctx, a.in) }

// interruptible returns a reader that fails when ctx ends, even if a read of in is blocked.
func interruptible(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(interrupted(ctx)) })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r
}

func interrupted(ctx context.Context) error {
	return advice.Wrap(ctx.Err(), "", "interrupted before anything was sent")
}

// usage is the error for a command line that cannot be carried out as it stands.
func usage(next, cause string, args ...any) error { return advice.Usage(next, cause, args...) }

// errBad ends a command whose answer, already printed, is bad.
var errBad = outcome.ErrBad

// judged ends a command that has printed a check, which gave printErr.
func judged(passed bool, printErr error) error {
	if printErr == nil && !passed {
		return errBad
	}
	return printErr
}

// run carries out one command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string) int {
	a.line, a.out = args, a.record.Output(a.out)
	root := a.root()
	root.SetArgs(args)
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	unknownIsUsage(root)
	var cmd *cobra.Command
	err := sshagent.Guard(outcome.With(a.withBucketWarnings(ctx, root), &a.record), func(ctx context.Context) (err error) {
		cmd, err = root.ExecuteContextC(ctx)
		return err
	})
	if err != nil && !a.running {
		a.format = asked(args)
		if !errors.As(err, new(*advice.UsageError)) {
			err = usage(fmt.Sprintf("see `%s --help`", cmd.CommandPath()), "%s", firstLine(err.Error()))
		}
	}
	return a.complain(cmd, err)
}

// asked is the output format that a command line or its variable asks for,
// though something else in it is not understood.
func asked(args []string) (format string) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.ParseErrorsAllowlist.UnknownFlags = true
	f.BoolP("help", "h", false, "")
	f.StringVarP(&format, "write-out", "w", os.Getenv("TAGMA_WRITE_OUT"), "")
	f.Parse(args)
	return strings.ToLower(format)
}

func firstLine(s string) string {
	s, _, _ = strings.Cut(s, "\n")
	return s
}

// complain prints a command's error, if it has one, and returns its exit code.
func (a *app) complain(cmd *cobra.Command, err error) int {
	v := a.record.Judge(err)
	v.Cause += configSources(cmd, v.Cause, v.Next) + variableSources(cmd, advice.Join(v.Cause, v.Next))
	if cmd.Flag("via") != nil && !a.createsDir {
		v.Next = a.forThisCluster(v.Next)
		if errors.As(err, new(governance.PreviewError)) { // any other cause may repeat a key, a file or a server
			v.Cause = a.forThisCluster(v.Cause)
		}
	}
	v.Cause, v.Next = a.fitAdvice(v.Cause), a.fitAdvice(v.Next)
	return v.Report(a.err, cmd.CommandPath(), a.format == "json", oneLine)
}

// oneLine makes untrusted text safe to print on one line of a terminal.
func oneLine(s string) string { return health.OneLine(s) }

// server marks a command that serves until it is stopped. Its exit code says why it has stopped,
// and does not depend on what its clients have changed, or on whether its log was printed.
func (a *app) server(cmd *cobra.Command) *cobra.Command {
	cmd.Annotations = map[string]string{serverAnnotation: "true"}
	serve := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		a.out = outcome.Direct(a.out)
		cmd.SetContext(outcome.Unrecorded(cmd.Context()))
		return serve(cmd, given)
	}
	return cmd
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "tagma",
		Short: "A Byzantine-fault-tolerant key-value store",
		Long: `Tagma is a Byzantine-fault-tolerant key-value store. Each group of 3f+1 replicas
returns correct results even if f of them crash, corrupt data or are compromised.

Common flags have an environment variable, such as TAGMA_KEYSPACE for --keyspace.

` + exitCodeHelp,
		Example: `  tagma demo                     # four replicas on this computer
  tagma put greeting hello       # in another terminal, in the same directory
  tagma get greeting
  tagma status`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          noSubcommand("see `tagma --help` for the list of commands", ""),
		PersistentPreRunE: func(cmd *cobra.Command, given []string) error {
			if err := fromEnvironment(cmd); err != nil {
				return err
			}
			if err := fromConfigFile(cmd); err != nil {
				return err
			}
			a.timeout = client.DefaultTimeout
			if timeout, err := cmd.Flags().GetDuration("timeout"); err == nil {
				a.timeout = timeout
			}
			switch a.format = strings.ToLower(a.format); a.format {
			case "simple", "json", "table", "fields":
			default:
				return usage("choose simple, json, table or fields", "unknown output format %q", a.format)
			}
			if !prints(cmd, a.format) {
				return usage("choose another, such as json", "%s has no output format %s", cmd.CommandPath(), a.format)
			}
			a.running, a.cmd = true, cmd
			for _, text := range ignoredVariables(cmd) {
				a.warn(cmd, text)
			}
			return a.checkFlags(cmd, given)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.PersistentFlags().StringVarP(&a.format, "write-out", "w", "simple", "output `format`: simple, json, table or fields")
	addSection(root, "Key-value", a.putCmd(), a.getCmd(), a.delCmd(), a.txnCmd(), a.watchCmd(), newHistoryCmd(a), a.tableCmd(), a.compactionCmd(), a.defragCmd(), a.leaseCmd(), a.lockCmd(), a.electCmd(), a.receiptCmd())
	addSection(root, "Cluster", a.server(a.demoCmd()), a.planCmd(), a.initCmd(), a.server(a.explainEtcdFlags(a.startCmd())), a.server(a.explainEtcdFlags(a.gatewayCmd())), a.statusCmd(), a.nodeCmd(), a.groupsCmd(), a.keyspaceCmd(), a.moveCmd(), a.upgradeCmd(), a.configCmd(), a.evidenceCmd())
	addSection(root, "Governance", a.keygenCmd(), a.adoptCmd(), a.proposalCmd(), a.operatorCmd(), a.clientCmd())
	addSection(root, "Authentication", a.authCmd(), a.userCmd(), a.roleCmd())
	addSection(root, backupSection, a.loadCmd(), a.dumpCmd(), a.importCmd(), a.snapshotCmd(), a.backupCmd(), a.verifyCmd(), a.revertCmd(), a.restoreCmd(), a.recoverCmd(), recovercmd.MigrateCommand(a.program()))
	addSection(root, "Diagnosis", a.server(a.consoleCmd()), a.doctorCmd(), a.eventsCmd(), a.debugCmd())
	addSection(root, "Testing", a.benchCmd(), a.checkCmd(), a.simCmd())
	root.AddCommand(a.versionCmd())
	a.addTableFlags(root)
	for _, cmd := range root.Commands() {
		for _, sub := range cmd.Commands() {
			sub.Example = strings.ReplaceAll(sub.Example, "tagma …", cmd.CommandPath()) // a leaf does not know its group
		}
	}
	if a.machine != nil {
		root = a.programRoot(root)
	}
	shortenSwitchHelp(root)
	return root
}

// addSection adds commands to root under one heading of its help.
func addSection(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + " commands:"})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

// prints reports whether a command has an output format. All have simple and json.
func prints(cmd *cobra.Command, format string) bool {
	if format == "simple" || format == "json" || !cmd.HasParent() {
		return true
	}
	for cmd.HasParent() && cmd.Parent().HasParent() {
		cmd = cmd.Parent()
	}
	switch cmd.Name() {
	case "get", "put", "del", "txn", "help", "completion": // the last two print no answer
		return true
	case "watch", "compaction", "lease", "lock", "elect", "auth", "user", "role", "snapshot", "restore", "import":
		return format == "fields"
	case "status", "node", "group", "keyspace", "client", "operator", "upgrade", "evidence", "config", "recover":
		return format == "table" // and no other without json
	}
	return false
}

// unknownIsUsage gives cobra's own commands what the others have: an argument
// that names nothing is an error.
func unknownIsUsage(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if given := cmd.Flags().Args(); cmd == root && len(given) > 0 {
			return root.ValidateArgs(given) // the flag is unknown because its command is
		}
		return err
	})
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "help":
			cmd.Args = func(_ *cobra.Command, args []string) error {
				if _, rest, err := root.Find(args); err != nil || len(rest) > 0 {
					return usage("see `tagma --help` for the list of commands", "unknown command %q", strings.Join(args, " "))
				}
				return nil
			}
		case "completion":
			cmd.Args = func(_ *cobra.Command, args []string) error {
				if len(args) > 0 {
					return usage("see `tagma completion --help`", "no completion for %q", args[0])
				}
				return nil
			}
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	}
}

// clusterFlags adds the flags of commands that talk to a cluster.
func (a *app) clusterFlags(cmd *cobra.Command, timeout time.Duration) {
	f := cmd.Flags()
	f.StringVar(&a.dir, "dir", defaultDir, "the cluster's `directory`, or its client directory")
	f.StringVar(&a.keyspace, "keyspace", client.DefaultKeyspace, "`name` of the keyspace")
	f.StringVar(&a.user, "user", "", "`name` of the user to act as; see tagma user login")
	a.routing.add(cmd)
	f.Duration("timeout", timeout, "timeout for each operation") // not bound to a.timeout: defaults differ by command
}

// open makes the client that the flags describe.
func (a *app) open() (*client.Client, error) {
	if a.timeout <= 0 {
		return nil, usage("use a duration such as 5s", "--timeout %v is not positive", a.timeout)
	}
	if n := len(a.keyspace); n < 1 || n > message.MaxKeyspace {
		return nil, usage("give another --keyspace", "a keyspace's name has 1 to %d bytes, not %d", message.MaxKeyspace, n)
	}
	if err := noPassword(a.user, logInFirst); err != nil {
		return nil, err
	}
	if _, err := files.FindClient(a.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, admin.NoCluster(a.dir)
	}
	c, err := client.Open(a.routing.apply(client.Options{Dir: a.dir, Keyspace: a.keyspace, Timeout: a.timeout}))
	if err != nil {
		return nil, err
	}
	if c, err = c.ControlPlane().WithSavedLogins(a.dir); err != nil {
		c.Close()
		return nil, err
	}
	return c.As(a.user), nil
}

// with is withAnyMachine for a command that sends operations of the key-value store.
func (a *app) with(f func(c *client.Client) error) error {
	return a.withAnyMachine(func(c *client.Client) error {
		if _, err := a.requireStore(a.cmd.Context(), c); err != nil {
			return err
		}
		return f(c)
	})
}

// withAnyMachine runs f with a client, says who lied to it, and closes it.
func (a *app) withAnyMachine(f func(c *client.Client) error) error {
	c, err := a.open()
	if err != nil {
		return err
	}
	defer c.Close()
	err = f(c)
	if liars := c.Suspects(); len(liars) > 0 && a.format != "json" {
		fmt.Fprintf(a.err, "warning: replicas %v contradicted f+1 others and were outvoted; see %s\n", liars, a.fitAdvice(a.forThisCluster("`tagma status`")))
	}
	return err
}

// args checks the number of arguments.
func args(min, max int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < min || len(args) > max {
			return usage(fmt.Sprintf("see `%s --help`", cmd.CommandPath()), "%s takes %s, not %d arguments", cmd.CommandPath(), what, len(args))
		}
		return nil
	}
}

// writeJSON prints one value in one line.
func writeJSON(w io.Writer, value any) error {
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		return err
	}
	_, err := io.WriteString(w, escapeJSONControls(text.String()))
	return err
}
