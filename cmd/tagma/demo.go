package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/frontend"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/quorum"
)

const (
	demoKeyspace = "tagma-demo"
	demoReady    = time.Minute // for the cluster to answer
)

// demoFile is demo.json: where the nodes of a demo are.
type demoFile struct {
	Format  int        `json:"format"`
	Cluster string     `json:"cluster"`
	Client  string     `json:"client"`  // folder
	Gateway string     `json:"gateway"` // address for etcd's clients
	Nodes   []demoNode `json:"nodes"`   // by id
	Console string     `json:"console"` // URL
}

type demoNode struct {
	ID      int    `json:"id"`
	Address string `json:"address"`
	Monitor string `json:"monitor"` // /metrics /livez /readyz /debug/state /debug/pprof/
	PID     int    `json:"pid"`
	Dir     string `json:"dir"` // name in the demo's directory
}

func (a *app) demoCmd() *cobra.Command {
	var dir, listen string
	var count int
	var byzantine []string
	var fresh bool
	var layout foundingFlags
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a local demo cluster until Ctrl-C",
		Long: `Demo creates a cluster in --dir, or reuses the one there, starts one process per
node, and prints "ready" once the cluster serves requests. To see it tolerate a
fault, stop a node with kill -9, make one misbehave with --byzantine, or use the
buttons of its web console.`,
		Example: `  tagma demo
  tagma demo --byzantine 2=lie
  tagma demo --nodes 7 --dir ./seven --fresh
  tagma demo --nodes 8 --group-size 4 --dir ./eight`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			n, err := layout.Size(count)
			if err != nil {
				return err
			}
			d := &demo{app: a, dir: dir, listen: listen, anyPort: !cmd.Flags().Changed("listen")}
			defer d.ports.release()
			if err := d.find(); err != nil {
				return err
			}
			if have := d.genesis; have != nil && !fresh {
				if cmd.Flags().Changed("nodes") && len(have.Nodes) != count {
					return usage("leave --nodes out, or add --fresh to delete that cluster and its data",
						"%s holds a cluster of %d nodes, not %d", dir, len(have.Nodes), count)
				}
				if err := layout.checkExisting(cmd, have); err != nil {
					return err
				}
				count, n = len(have.Nodes), founding.GroupSize(have)
			}
			if err := d.parseByzantine(byzantine, count, n); err != nil {
				return err
			}
			if d.console, err = listenConsole(cmd, "console"); err != nil {
				return err
			}
			defer d.console.Close()
			if d.genesis == nil || fresh {
				if err := d.create(count, &layout); err != nil {
					return err
				}
			}
			return d.run(cmd.Context())
		},
	}
	layout.register(cmd)
	consoleFlag(cmd, "console")
	f := cmd.Flags()
	f.StringVar(&dir, "dir", defaultDir, "`directory` of the cluster")
	f.StringVar(&listen, "listen", frontend.DefaultListen, "listen `address` of the etcd gateway; a free port is used if the default is busy")
	f.IntVar(&count, "nodes", 4, "`number` of nodes of a new cluster")
	f.StringArrayVar(&byzantine, "byzantine", nil, "`ID=BEHAVIOUR` of a node that misbehaves: "+behaviourList()+"; may be repeated")
	f.BoolVar(&fresh, "fresh", false, "delete the existing demo cluster and create a new one")
	return cmd
}

// demo is a running demo.
type demo struct {
	*app
	dir     string
	genesis *client.Genesis
	bad     map[int]string // by id: behaviour
	nodes   []*child       // the latest processes
	listen  string         // address of the gateway
	anyPort bool           // or another
	ports   portReservations
	console net.Listener
}

// find reads the folder's cluster, if there is one; it must be a demo's, and
// not running.
func (d *demo) find() error {
	g, err := client.ReadGenesis(filepath.Join(d.dir, "client", client.GenesisFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !g.Demo:
		return advice.Refuse("name another directory with --dir", "%s holds a real cluster, made without --demo", d.dir)
	}
	if pids := d.running(); pids != "" {
		return advice.Refuse(fmt.Sprintf("press Ctrl-C in the demo there or, if none runs, run `kill %s`; or name another directory with --dir", pids),
			"nodes of %s are running, as process %s", d.dir, pids)
	}
	d.genesis = g
	return nil
}

// create makes a new cluster, in place of the demo's that was found.
func (d *demo) create(count int, layout *foundingFlags) error {
	addresses, err := d.ports.freeAddresses(count)
	if err != nil {
		return err
	}
	g, err := founding.Plan("demo", true, addresses)
	if err != nil {
		return err
	}
	if err := layout.Apply(g); err != nil {
		return err
	}
	if d.genesis != nil {
		if err := removeCluster(d.dir); err != nil {
			return err
		}
	}
	d.genesis, g.Renewal = g, true
	return founding.Create(d.dir, d.genesis)
}

// ofCluster are the names of what init, demo and node replace make in a folder.
var ofCluster = regexp.MustCompile(`^(node-\d+(-\d+)?|client(-\d+)?|operator(-\d+)?|demo\.json(\.new)?)$`)

// removeCluster deletes a cluster's folder, unless it holds anything else.
func removeCluster(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	owned := slices.DeleteFunc(slices.Clone(entries), func(e fs.DirEntry) bool { return e.Name() == files.LostAndFound })
	for _, e := range owned {
		if !ofCluster.MatchString(e.Name()) {
			return advice.Refuse("move it away, or name another directory with --dir",
				"%s is not part of the cluster, and --fresh would delete it; nothing was deleted", filepath.Join(dir, e.Name()))
		}
	}
	if len(owned) == len(entries) {
		return os.RemoveAll(dir)
	}
	for _, e := range owned { // a mount point stays
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// running are the processes of nodes that run in the folder, with blanks between.
func (d *demo) running() string {
	var pids []string
	folders, _ := fs.Glob(os.DirFS(d.dir), "node-*") // also those of node replace
	for _, name := range folders {
		if pid := nodePID(filepath.Join(d.dir, name)); pid > 0 {
			pids = append(pids, strconv.Itoa(pid))
		}
	}
	return strings.Join(pids, " ")
}

// nodePID is the process that runs the node of a folder, 0 if none does.
func nodePID(folder string) int {
	if pid := readPID(folder); pid > 0 && alive(pid) && runsNode(pid, folder) {
		return pid
	}
	return 0
}

// readPID is the process id in a node's folder, 0 if there is none.
func readPID(folder string) int {
	text, err := input.ReadText(filepath.Join(folder, "pid"), maxSmallFile)
	if err != nil {
		return 0
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// runsNode reports whether a process seems to be a node of that name: process
// ids are used again. Where that cannot be seen it says yes.
func runsNode(pid int, folder string) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return true
	}
	return strings.Contains(string(line), "start\x00") && strings.Contains(string(line), filepath.Base(folder))
}

func (d *demo) parseByzantine(given []string, nodes int, n quorum.Size) error {
	d.bad = map[int]string{}
	for _, text := range given {
		left, name, ok := strings.Cut(text, "=")
		id, err := strconv.Atoi(left)
		if !ok || err != nil || id < 0 || id >= nodes {
			return usage(fmt.Sprintf("write ID=BEHAVIOUR with an ID from 0 to %d", nodes-1), "--byzantine %q names no node", text)
		}
		if err := checkBehaviour(name); err != nil {
			return err
		}
		d.bad[id] = name
	}
	if len(d.bad) > n.F() {
		return usage("use fewer Byzantine nodes or larger groups: N nodes tolerate (N-1)/3",
			"%d nodes cannot tolerate %d Byzantine nodes, only %d", n, len(d.bad), n.F())
	}
	return nil
}

// run starts the nodes, waits until they answer, and then until it is told to
// stop.
func (d *demo) run(ctx context.Context) error {
	collectLess() // the gateway runs here
	d.warnSmall(founding.GroupSize(d.genesis))
	exits := make(chan *child, len(d.genesis.Nodes))
	file, err := d.startAll(exits)
	if err == nil {
		err = d.await(ctx, exits)
	}
	if err == nil && ctx.Err() == nil {
		var end func()
		if end, err = d.openGateway(file); err == nil {
			calls, stopConsole := demoButtons{d, file, exits}.serve(ctx)
			d.tell(file)
			err = d.watch(ctx, exits, calls)
			stopConsole()
			end()
		}
	}
	stopped, forced := d.stopAll(exits)
	if err == nil {
		fmt.Fprintf(d.err, "stopped %d nodes", stopped)
		if forced > 0 {
			fmt.Fprintf(d.err, ", %d of them by force", forced)
		}
		fmt.Fprintln(d.err)
	}
	if pids := d.running(); pids != "" {
		fmt.Fprintf(d.err, "manually started nodes are still running; `kill %s` stops them\n", pids)
	}
	return err
}

func (d *demo) startAll(exits chan<- *child) (*demoFile, error) {
	id := d.genesis.ID()
	file := &demoFile{Format: 1, Cluster: hex.EncodeToString(id[:]), Client: filepath.Join(d.dir, "client"), Nodes: d.members(), Console: consoleURL(d.console)}
	var members []string
	for _, member := range file.Nodes {
		members = append(members, member.Address)
	}
	monitors, err := d.ports.freeAddresses(len(members), members...)
	if err != nil {
		return nil, err
	}
	for i := range file.Nodes {
		file.Nodes[i].Monitor = monitors[i]
		if err := d.launch(file, i, exits); err != nil {
			return nil, err
		}
	}
	return file, d.write(file)
}

func (d *demo) write(file *demoFile) error {
	text, err := json.MarshalIndent(file, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(d.dir, "demo.json"), append(text, '\n'))
}

// openGateway lets etcd's clients in until end.
func (d *demo) openGateway(file *demoFile) (end func(), err error) {
	c, err := client.Open(client.Options{Dir: d.dir, Timeout: gateway.Timeout})
	if err != nil {
		return nil, err
	}
	o := frontend.Options{Listen: d.listen}
	if !o.Local() {
		c.Close()
		return nil, usage("listen on 127.0.0.1", "--listen %s: a demo listens only on loopback", d.listen)
	}
	s, err := frontend.Open(context.Background(), c, o)
	if errors.Is(err, syscall.EADDRINUSE) && d.anyPort {
		s, err = frontend.Open(context.Background(), c, frontend.Options{Listen: "127.0.0.1:0"})
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	stop := s.Start()
	file.Gateway = s.Addresses()
	return func() {
		stop()
		c.Close()
	}, d.write(file)
}

// await waits until the cluster has committed a write and every node has started
// or exited.
func (d *demo) await(ctx context.Context, exits <-chan *child) error {
	c, err := client.Open(client.Options{Dir: d.dir, Keyspace: demoKeyspace})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, demoReady)
	defer cancel()
	answered := make(chan error, 1)
	go func() {
		_, _, err := c.Put(ctx, kv.Put{Key: []byte("started"), Value: []byte(time.Now().UTC().Format(time.RFC3339))})
		answered <- err
	}()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for lost, serving := 0, false; !serving || len(d.starting()) > 0 && ctx.Err() == nil; {
		select {
		case <-poll.C:
		case err := <-answered:
			if err != nil && ctx.Err() != context.Canceled {
				return advice.Wrap(err, fmt.Sprintf("see %s/node-*/log.txt", d.dir), "the cluster did not answer: %v", err)
			}
			serving = true
		case dead := <-exits:
			d.report(dead)
			if lost++; lost > founding.GroupSize(d.genesis).F() {
				return advice.Refuse(fmt.Sprintf("fix the error in %s", filepath.Join(dead.dir, logName)),
					"%d of %d nodes did not start; node %d: %s", lost, len(d.nodes), dead.id, dead.lastLine())
			}
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		for _, slow := range d.starting() {
			fmt.Fprintf(d.err, "node %d is still starting after %v; see %s\n", slow.id, demoReady, filepath.Join(slow.dir, logName))
		}
	}
	settle(ctx, c)
	return nil
}

// starting returns the nodes that have neither exited nor written their pid file.
func (d *demo) starting() []*child {
	return slices.DeleteFunc(slices.Clone(d.nodes), func(c *child) bool {
		return c.reported || readPID(c.dir) == c.cmd.Process.Pid
	})
}

// settle waits until no node says any more that it is joining, for a few
// seconds at most: the cluster answers without it, status would show it.
func settle(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		joining := false
		ask, done := context.WithTimeout(ctx, 300*time.Millisecond)
		for _, p := range c.Probe(ask) {
			joining = joining || p.Report != nil && p.Report.State != ""
		}
		done()
		if !joining {
			return
		}
	}
}

// tell prints what to type next.
func (d *demo) tell(file *demoFile) {
	fmt.Fprintf(d.out, "%d nodes in %s, %s:\n", len(file.Nodes), d.dir, founding.DescribeTolerance(d.genesis))
	for _, node := range file.Nodes {
		fmt.Fprintf(d.out, "  node %d  %s  process %d", node.ID, node.Address, node.PID)
		if name := d.bad[node.ID]; name != "" {
			fmt.Fprintf(d.out, "  byzantine: %s", name)
		}
		fmt.Fprintln(d.out)
	}
	suffix := ""
	if d.dir != defaultDir {
		suffix = " --dir " + d.dir
	}
	fmt.Fprintf(d.out, "in another terminal:\n  tagma put greeting hello%s\n  tagma get greeting%s\n  tagma status%s\n", suffix, suffix, suffix)
	fmt.Fprintf(d.out, "or with etcd's clients:\n  etcdctl --endpoints %s get greeting\n", file.Gateway)
	if d.anyPort && file.Gateway != d.listen {
		fmt.Fprintf(d.out, "%s is in use: without --endpoints %s, etcdctl connects to another server\n", d.listen, file.Gateway)
	}
	fmt.Fprintf(d.out, "console: %s\n", file.Console)
	fmt.Fprintf(d.out, "try: kill -9 $(cat %s), then get and status again; Ctrl-C here stops all\n", filepath.Join(d.dir, file.Nodes[0].Dir, "pid"))
	fmt.Fprintln(d.out, "ready")
}

// watch reports nodes that die, until it is told to stop or none is left.
func (d *demo) watch(ctx context.Context, exits <-chan *child, calls <-chan func()) error {
	for {
		select {
		case call := <-calls:
			call()
		case <-ctx.Done():
			return nil
		case dead := <-exits:
			d.report(dead)
			if d.left() == 0 {
				return advice.Refuse(fmt.Sprintf("see %s/node-*/log.txt, then start the demo again", d.dir), "all nodes have exited")
			}
		}
	}
}

func (d *demo) report(dead *child) {
	dead.reported = true
	text := fmt.Sprintf("node %d exited: %s", dead.id, dead.status)
	if last := dead.lastLine(); last != "" {
		text += "; last log line: " + last
	}
	fmt.Fprintf(d.err, "%s; start it again with `tagma start %s`\n", text, dead.dir)
}
