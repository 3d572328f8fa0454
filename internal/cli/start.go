package cli

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/sdnotify"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/node"
)

// startFlags are the flags of start.
type startFlags struct {
	options           node.Options
	byzantine, budget string
	clockErrorFile    string
	addresses         []string
	logs              logFlags
	identity          mountedIdentity
	metricsTLS        tlsFlags
}

func (a *app) startCmd() *cobra.Command {
	var s startFlags
	cmd := &cobra.Command{
		Use:   "start NODE-DIR",
		Short: "Run a node in the foreground",
		Long: `Start runs a node and logs to standard error. It joins the
cluster if the directory is new, and repairs a lost WAL or corrupt data from the
other nodes. SIGTERM and Ctrl-C stop it cleanly; a primary hands over first. While
the node runs, the file "pid" in its directory holds its process ID.

It refuses a copy of a running node, and a node of a cluster with another state
machine: start that one with its own program.`,
		Example: `  tagma start shop/node-0
  tagma start shop/node-0 --monitor 127.0.0.1:9100     # /metrics /livez /readyz /debug/state /debug/pprof/
  tagma start shop/node-0 --metrics :7401 --log-format json
  tagma start --config /etc/tagma/node.yaml
  tagma start shop/node-0 --address 0=10.0.0.5:7400 --address 2=gate.example.org:7402   # behind a port forward
  tagma start test/node-2 --byzantine lie              # demo clusters only`,
		Args: args(0, 1, "a node directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.checkEtcdSettings(cmd, s.options.Metrics); err != nil {
				return err
			}
			if len(args) == 1 {
				s.options.Dir = args[0]
			} else if s.options.Dir == "" {
				return usage("give it as an argument or with --data-dir; see `tagma start --help`", "%s takes a node directory", cmd.CommandPath())
			}
			return a.startNode(cmd.Context(), s)
		},
	}
	addConfigFlag(cmd)
	s.logs.bind(cmd.Flags())
	s.identity.bind(cmd.Flags())
	cmd.Flags().StringVar(&s.options.Dir, "data-dir", "", "the node's `directory`, if NODE-DIR is omitted")
	cmd.Flags().StringVar(&s.options.Metrics, "metrics", "", "`HOST:PORT` for metrics and health checks only; may be remote")
	s.metricsTLS.bind(cmd.Flags(), "metrics-", "--metrics")
	cmd.Flags().StringVar(&s.options.AuditLog, "audit-log", "", "append a JSON line for each write, login and refusal to this `file`; SIGHUP reopens it")
	cmd.Flags().BoolVar(&s.options.AuditReads, "audit-reads", false, "also record reads and watches in the audit log")
	cmd.Flags().BoolVar(&s.options.AcceptRollback, "accept-rollback", false, "if status asks for it: serve again after states have differed, although revisions and tokens may be reused")
	cmd.Flags().StringVar(&s.byzantine, "byzantine", "", "misbehave: "+behaviourList())
	cmd.Flags().StringVar(&s.clockErrorFile, "clock-error-file", "", "add the duration in this `file` to the clock; demo clusters only")
	cmd.Flags().StringArrayVar(&s.addresses, "address", nil, "override a node's registered address with `ID=HOST:PORT`; for this node, listen there; may be repeated")
	cmd.Flags().StringVar(&s.options.Listen, "listen", "", "`HOST:PORT` to bind, such as :7400 for all interfaces (default: the node's address)")
	cmd.Flags().StringVar(&s.budget, "memory", "", "memory budget, a `size` such as 512MiB or 4GiB; at most 3/4 of a cgroup limit is used (default 1GiB)")
	cmd.Flags().StringVar(&s.options.Monitor, "monitor", "", "loopback `address` for metrics, health checks and pprof; empty for none")
	cmd.Flags().DurationVar(&s.options.Renew, "renew", 0, "rotate the node's key and restart from the installed binary at this `interval`, e.g. 168h (0 disables)")
	cmd.Flags().DurationVar(&s.options.TrustAge, "trust-age", 0, "stop if the membership was last confirmed longer ago than this, e.g. 720h (0 disables)")
	return cmd
}

func (a *app) startNode(ctx context.Context, s startFlags) error {
	signal.Ignore(syscall.SIGPIPE) // the log's reader may exit
	log, flush, err := a.openLog(s.logs)
	if err != nil {
		return err
	}
	defer flush()
	o := s.options
	o.Dir, o.Log, o.Idle = filepath.Clean(o.Dir), log, debug.FreeOSMemory
	o.Machine, o.Startup = a.machine, sdnotify.Reporter(log)
	hangups := make(chan os.Signal, 1)
	if o.AuditLog != "" {
		o.AuditReopen = hangups
		signal.Notify(hangups, syscall.SIGHUP)
	}
	if o.Addresses, err = parseAddresses(s.addresses); err != nil {
		return err
	}
	metricsTLS, err := s.metricsTLS.open()
	if err != nil {
		return err
	}
	o.MetricsTLS = metricsTLS.Config()
	defer metricsTLS.Watch(log)()
	if err := s.identity.install(o.Dir, log); err != nil || s.identity.installOnly {
		return err
	}
	if s.byzantine != "" {
		if err := checkByzantine(s.byzantine, o.Dir); err != nil {
			return err
		}
		o.Behave = behave(s.byzantine)
	}
	if s.clockErrorFile != "" {
		o.ClockError = clockErrorFrom(s.clockErrorFile)
	}
	if o.Memory, err = limitMemory(s.budget); err != nil {
		return err
	}
	program := installedPath()
	o.Renewed = func() {
		if o.AuditLog != "" { // a rotation of the log must not kill the new process before it listens
			signal.Ignore(syscall.SIGHUP)
			defer signal.Notify(hangups, syscall.SIGHUP)
		}
		flush()
		err := syscall.Exec(program, os.Args, os.Environ())
		log.Error("cannot run the installed binary; continuing with the running one", "path", program, "error", err)
	}
	return runNode(ctx, o)
}

// checkByzantine refuses an unknown behaviour, and any behaviour outside a demo cluster.
func checkByzantine(behaviour, dir string) error {
	if err := checkBehaviour(behaviour); err != nil {
		return err
	}
	g, err := client.ReadGenesis(filepath.Join(dir, client.GenesisFile))
	if errors.Is(err, fs.ErrNotExist) {
		return advice.Wrap(err, "give the directory of a node, such as tagma-demo/node-0", "%v", err)
	}
	if err != nil || g.Demo {
		return err
	}
	return usage("leave it out; only clusters made with `tagma init --demo` or `tagma demo` have such nodes",
		"--byzantine is refused: %s belongs to a real cluster", dir)
}

// parseAddresses reads what --address says, by node.
func parseAddresses(given []string) (map[int]string, error) {
	addresses := map[int]string{}
	for _, text := range given {
		left, address, _ := strings.Cut(text, "=")
		id, err := strconv.Atoi(left)
		_, port, badAddress := net.SplitHostPort(address)
		if err != nil || badAddress != nil || port == "" || id < 0 || id >= directory.MaxNodes {
			return nil, usage("write ID=HOST:PORT, such as 2=gate.example.org:7402", "--address %q names no node and address", text)
		}
		addresses[id] = address
	}
	return addresses, nil
}

// installedPath is the path by which this program was started. Unlike os.Executable
// it keeps symbolic links, which an upgrade may point to a new binary.
func installedPath() string {
	running, err := os.Executable()
	if err != nil {
		return os.Args[0]
	}
	path, errPath := exec.LookPath(os.Args[0])
	named, errNamed := os.Stat(path)
	actual, errActual := os.Stat(running)
	if errors.Join(errPath, errNamed, errActual) != nil || !os.SameFile(named, actual) { // the parent chooses argument 0 freely
		return running
	}
	return path
}

// runNode is node.Run with errors that name a next step.
func runNode(ctx context.Context, o node.Options) error {
	switch err := node.Run(ctx, o); {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EWOULDBLOCK):
		return advice.Wrap(err, "stop that process first; its ID is in "+filepath.Join(o.Dir, "pid"), "%v", err)
	default:
		return withNext(err)
	}
}

// withNext sets the next step apart that the text of a node's error ends in,
// after its last semicolon.
func withNext(err error) error {
	var e *client.Error
	if errors.As(err, &e) {
		return err
	}
	text := err.Error()
	if at := strings.LastIndex(text, "; "); at >= 0 {
		return advice.Wrap(err, text[at+2:], "%s", text[:at])
	}
	return advice.Wrap(err, `see docs/operating/troubleshoot.md`, "%s", text)
}

// collectLess trades memory for time: a gateway's live heap is small, so the
// collector may wait for more garbage, but not beyond a limit that keeps a
// loaded one small too. GOGC and GOMEMLIMIT overrule it. It reports whether it has set the limit.
func collectLess(limit int64) bool {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		return false
	}
	debug.SetMemoryLimit(limit)
	return true
}
