package recovercli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/machine"
)

// Run carries out the arguments that follow "recover" on a command line, for a cluster that
// runs m. It prints to the process's standard output and error, and stops at SIGINT or SIGTERM.
// It returns the exit code: 0 if it is done, 1 if it has failed and nothing was done, 2 for a
// usage error, and 3 if it has failed after a change, or its outcome is unknown.
func Run(m machine.Machine, args []string) (exitCode int) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	return (&program{name: os.Args[0], out: os.Stdout, err: os.Stderr}).run(ctx, m, args)
}

// program is one run: its streams, and the flags that package recovercmd leaves to it.
type program struct {
	name        string
	out, err    io.Writer
	format, dir string
	timeout     time.Duration
}

func (p *program) run(ctx context.Context, m machine.Machine, args []string) int {
	understood, record := false, new(outcome.Record)
	p.out = record.Output(outcome.Direct(p.out))
	root := &cobra.Command{Use: filepath.Base(p.name), SilenceUsage: true, SilenceErrors: true, PersistentPreRunE: func(*cobra.Command, []string) error {
		if understood = p.format == "simple" || p.format == "json"; !understood {
			return fmt.Errorf("unknown output format %q", p.format)
		}
		return nil
	}}
	root.PersistentFlags().StringVarP(&p.format, "write-out", "w", "simple", "output `format`: simple or json")
	recovery := recovercmd.Command(&recovercmd.Program{Name: p.name, Machine: m, JSON: p.json, Tell: p.tell, Notice: p.notice,
		TellCluster: p.tellCluster, ReportCluster: func(_ string, g *client.Genesis) any { return g }, ClusterFlags: p.clusterFlags, Connect: p.connect})
	for _, cmd := range append(recovery.Commands(), recovery) {
		cmd.Example = strings.ReplaceAll(cmd.Example, "tagma recover", root.Use+" recover")
	}
	root.AddCommand(recovery)
	root.SetArgs(append([]string{"recover"}, args...))
	root.SetOut(p.out)
	var cmd *cobra.Command
	err := sshagent.Guard(outcome.With(ctx, record), func(ctx context.Context) (err error) {
		cmd, err = root.ExecuteContextC(ctx)
		return err
	})
	if err != nil && !understood && !errors.As(err, new(*advice.UsageError)) {
		err = advice.Usage(fmt.Sprintf("see `%s --help`", cmd.CommandPath()), "%v", err)
	}
	return record.Judge(err).Report(p.err, cmd.CommandPath(), p.json(), health.OneLine)
}

func (p *program) json() bool { return p.format == "json" }

func (p *program) tell(value any, format string, args ...any) error {
	if p.json() {
		return json.NewEncoder(p.out).Encode(value)
	}
	return printLines(p.out, fmt.Sprintf(format, args...))
}

func (p *program) notice(format string, args ...any) {
	if !p.json() {
		_ = printLines(p.err, fmt.Sprintf(format, args...)) // there is nowhere to report a failure
	}
}

// printLines keeps text that a node has sent from controlling the terminal.
func printLines(w io.Writer, text string) error {
	_, err := fmt.Fprintln(w, strings.Map(func(r rune) rune {
		if r != '\n' && !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text))
	return err
}

func (p *program) tellCluster(dir string, g *client.Genesis) error {
	lines := []string{fmt.Sprintf("created cluster %q (%s) in %s; start each node with this program", g.Name, g.ID(), dir)}
	for _, n := range g.Nodes {
		lines = append(lines, fmt.Sprintf("  node %d at %s: %s", n.ID, n.Address, filepath.Join(dir, founding.NodeDir(n.ID))))
	}
	return p.tell(g, "%s", strings.Join(lines, "\n"))
}

func (p *program) clusterFlags(cmd *cobra.Command, timeout time.Duration) {
	cmd.Flags().StringVar(&p.dir, "dir", ".", "the cluster's `directory`, or that of an operator or a client")
	cmd.Flags().DurationVar(&p.timeout, "timeout", timeout, "timeout for each operation")
}

func (p *program) connect(operator string, use func(*admin.Conn) error) error {
	if p.timeout <= 0 {
		return advice.Usage("use a duration such as 5s", "--timeout %v is not positive", p.timeout)
	}
	keys := admin.Keys{Dir: p.dir, Operator: operator}
	return keys.Connect(client.Options{Dir: keys.ConnectionDir(), Timeout: p.timeout}, use)
}
