package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/frontend"
	"github.com/tagma-db/tagma/internal/tool/console"
	"github.com/tagma-db/tagma/internal/tool/demo"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

const demoHelp = `Demo creates a cluster in --dir, or reuses the one there, starts one process per
node, and prints "ready" once the cluster serves requests. To see it tolerate a
fault, stop a node with kill -9, make one misbehave with --byzantine, or use the
buttons of its web console.

With --spare, the demo adds a node that holds no data, turns rebalancing off and
keeps writing. It prints each step by which a liar is convicted and the spare takes
its place.`

const demoExample = `  tagma demo
  tagma demo --byzantine 2=lie
  tagma demo --byzantine 2=lie --spare --fresh
  tagma demo --dynamodb-listen 127.0.0.1:8000
  tagma demo --nodes 7 --dir ./seven --fresh
  tagma demo --nodes 8 --group-size 4 --dir ./eight`

func (a *app) demoCmd() *cobra.Command {
	var dir, listen, dynamoDB string
	var count int
	var byzantine []string
	var fresh, spare bool
	var staleReads time.Duration
	var layout foundingFlags
	cmd := &cobra.Command{
		Use:     "demo",
		Short:   "Run a local demo cluster until Ctrl-C",
		Long:    demoHelp,
		Example: demoExample,
		Args:    args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cmp.Or(checkDemoAddresses(listen, dynamoDB), frontend.CheckStaleReads(staleReads)); err != nil {
				return err
			}
			n, err := layout.Size(count)
			if err != nil {
				return err
			}
			d, err := demo.Open(dir)
			if err != nil {
				return err
			}
			defer d.Close()
			if have := d.Genesis(); have != nil && !fresh {
				if cmd.Flags().Changed("nodes") && len(have.Nodes) != count {
					return usage("leave --nodes out, or add --fresh to delete that cluster and its data",
						"%s holds a cluster of %d nodes, not %d", dir, len(have.Nodes), count)
				}
				if err := cmp.Or(layout.checkExisting(cmd, have), d.CheckServed()); err != nil {
					return err
				}
				count, n = len(have.Nodes), founding.GroupSize(have)
			}
			o := demo.Options{Listen: listen, DynamoDB: dynamoDB, StaleReads: staleReads, AnyPort: !cmd.Flags().Changed("listen"), Spare: spare}
			if o.Liars, err = parseByzantine(byzantine, count, n); err != nil {
				return err
			}
			if o.Console, err = listenConsole(cmd, "console", console.Options{}); err != nil {
				return err
			}
			defer o.Console.Close()
			if d.Genesis() == nil || fresh {
				if d.Genesis() != nil { // even for a server, the loss of the old cluster is a change
					outcome.Watch(outcome.With(cmd.Context(), &a.record), filepath.Join(dir, "client", client.GenesisFile), dir)
				}
				if err := d.Create(count, &layout.Options); err != nil {
					return err
				}
			}
			return a.runDemo(cmd.Context(), d, dir, o)
		},
	}
	layout.register(cmd)
	consoleFlag(cmd, "console")
	f := cmd.Flags()
	f.StringVar(&dir, "dir", defaultDir, "`directory` of the cluster")
	f.StringVar(&listen, "listen", frontend.DefaultListen, "listen `address` of the etcd gateway; a free port is used if the default is busy")
	f.StringVar(&dynamoDB, "dynamodb-listen", "", "loopback `address` at which the gateway also serves DynamoDB's API")
	f.DurationVar(&staleReads, "stale-reads", 0, staleReadsHelp)
	f.IntVar(&count, "nodes", 4, "`number` of nodes of a new cluster")
	f.StringArrayVar(&byzantine, "byzantine", nil, "`ID=BEHAVIOUR` of a node that misbehaves: "+behaviourList()+"; may be repeated")
	f.BoolVar(&spare, "spare", false, "add a spare node, which takes the place of a liar while writes go on")
	f.BoolVar(&fresh, "fresh", false, "delete the existing demo cluster and create a new one")
	return cmd
}

// checkDemoAddresses refuses what a gateway accepts and a demo does not.
func checkDemoAddresses(listen, dynamoDB string) error {
	if listen == frontend.NoListen {
		return usage("give an address, or leave --listen out", "--listen none: a demo always serves etcd's API")
	}
	if o := (frontend.Options{Listen: dynamoDB}); !o.Local() {
		return usage("listen on 127.0.0.1", "--dynamodb-listen %s: a demo listens only on loopback", dynamoDB)
	}
	return nil
}

func parseByzantine(given []string, nodes int, n quorum.Size) (map[int]string, error) {
	liars := map[int]string{}
	for _, text := range given {
		left, name, ok := strings.Cut(text, "=")
		id, err := strconv.Atoi(left)
		if !ok || err != nil || id < 0 || id >= nodes {
			return nil, usage(fmt.Sprintf("write ID=BEHAVIOUR with an ID from 0 to %d", nodes-1), "--byzantine %q names no node", text)
		}
		if err := checkBehaviour(name); err != nil {
			return nil, err
		}
		liars[id] = name
	}
	if len(liars) > n.F() {
		return nil, usage("use fewer Byzantine nodes or larger groups: N nodes tolerate (N-1)/3",
			"%d nodes cannot tolerate %d Byzantine nodes, only %d", n, len(liars), n.F())
	}
	return liars, nil
}

func (a *app) runDemo(ctx context.Context, d *demo.Demo, dir string, o demo.Options) error {
	collectLess(frontend.DefaultHeapLimit) // the gateway runs here
	a.warnLayout(d.Genesis())
	o.Log, o.Notice = func(format string, args ...any) { fmt.Fprintf(a.err, format+"\n", args...) }, a.notice
	o.Ready = func(file *demo.File) { a.tellDemo(dir, d.Genesis(), o, file) }
	o.Register = func(ctx context.Context, replaces int, n directory.Identity) (int, string, error) {
		return a.registerNode(ctx, dir, replaces, n)
	}
	o.StopRebalancing = func(ctx context.Context) error {
		root := (&app{out: io.Discard, err: io.Discard}).root()
		root.SetArgs([]string{"config", "set", "rebalance", "off", "--dir", dir})
		return root.ExecuteContext(ctx)
	}
	return d.Run(ctx, o)
}

// registerNode runs `tagma node add` or `tagma node replace`, with all their checks.
func (a *app) registerNode(ctx context.Context, dir string, replaces int, n directory.Identity) (id int, nodeDir string, _ error) {
	line := []string{"node", "replace", strconv.Itoa(replaces)}
	if replaces < 0 {
		line = []string{"node", "add", "--zone=" + n.Zone, "--organisation=" + n.Organisation}
	}
	var out bytes.Buffer
	root := (&app{out: &out, err: a.err}).root()
	root.SetArgs(append(line, "--dir", dir, "--address", n.Address, "--wait=false", "-w", "json"))
	var report struct {
		Nodes []int
		Dirs  []string
	}
	if err := cmp.Or(root.ExecuteContext(ctx), json.NewDecoder(&out).Decode(&report)); err != nil {
		return 0, "", err
	}
	if replaces < 0 {
		return report.Nodes[0], report.Dirs[0], nil
	}
	return replaces, report.Dirs[0], nil
}

// tellDemo prints what to type next.
func (a *app) tellDemo(dir string, g *client.Genesis, o demo.Options, file *demo.File) {
	fmt.Fprintf(a.out, "%d nodes in %s, %s:\n", len(file.Nodes), dir, founding.DescribeTolerance(g))
	toKill := ""
	for _, node := range file.Nodes {
		if node.PID == 0 {
			fmt.Fprintf(a.out, "  node %d  %s  not running\n", node.ID, node.Address)
			continue
		}
		if !o.Spare || o.Liars[node.ID] == "" { // a liar stops once the spare has its seat
			toKill = cmp.Or(toKill, node.Dir)
		}
		fmt.Fprintf(a.out, "  node %d  %s  process %d", node.ID, node.Address, node.PID)
		if name := o.Liars[node.ID]; name != "" {
			fmt.Fprintf(a.out, "  byzantine: %s", name)
		}
		fmt.Fprintln(a.out)
	}
	suffix := ""
	if dir != defaultDir {
		suffix = " --dir " + shell.Word(dir)
	}
	fmt.Fprintf(a.out, "in another terminal:\n  tagma put greeting hello%s\n  tagma get greeting%s\n  tagma status%s\n", suffix, suffix, suffix)
	fmt.Fprintf(a.out, "or with etcd's clients:\n  etcdctl --endpoints %s get greeting\n", shell.Word(file.Gateway))
	if o.AnyPort && file.Gateway != o.Listen {
		fmt.Fprintf(a.out, "%s is in use: without --endpoints %s, etcdctl connects to another server\n", o.Listen, shell.Word(file.Gateway))
	}
	if file.DynamoDB != "" {
		fmt.Fprintf(a.out, "or with DynamoDB's clients:\n  %s\n  aws dynamodb list-tables --region us-east-1 --endpoint-url %s\n",
			strings.Join(awsVariables(file.AccessKeyID, file.Secret), "\n  "), shell.Word(file.DynamoDB))
	}
	fmt.Fprintf(a.out, "console: %s\n", file.ConsoleLink)
	fmt.Fprintf(a.out, "try: kill -9 $(cat %s), then get and status again; Ctrl-C here stops all\n", shell.Path(filepath.Join(dir, toKill, "pid")))
	fmt.Fprintln(a.out, "ready")
}
