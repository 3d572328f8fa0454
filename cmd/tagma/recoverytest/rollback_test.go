//go:build unix

package recoverytest

import (
	"bytes"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// rollback is one way in which operators can take back acknowledged writes. The history of
// each has a saved part and a lost part, and its commands run with default options.
type rollback struct {
	name string
	apps []appKind
	// nodes is 1 or 4 for a cluster of one group. With 8, nodes 4 to 7 are group 1, which has the data.
	nodes int

	absent   string       // a node that is down during the saved part, so that all others have it
	boundary func(*trial) // runs between the two parts
	disaster func(*trial) // runs after the lost part

	// commands roll back. UNSEEN stands for a node whose state the watcher has not seen.
	commands []string
	// rebuilds says that the commands create the cluster "new".
	rebuilds bool
	// movesTo is the keyspace in which the application goes on, if the commands refuse a used one.
	movesTo string

	// These say why a check cannot apply to the key-value store or to the service.
	noTimers, noRights map[appKind]string
}

var (
	bothMachines = []appKind{keyspaceApp, serviceApp}
	startsEmpty  = map[appKind]string{keyspaceApp: "the keyspace starts empty", serviceApp: "the keyspace starts empty"}
	keepsUsers   = map[appKind]string{keyspaceApp: "the target keeps its users", tableApp: "the target keeps its users"}
)

const allFour = "--from old/node-0 --from old/node-1 --from old/node-2 --from old/node-3"

// rollbacks omits `init --from` and `import etcd`, which continue no cluster's history, and
// `keyspace delete`, which is a write.
var rollbacks = []rollback{
	{name: "restore of a cluster", apps: []appKind{keyspaceApp, tableApp, serviceApp}, nodes: 1,
		boundary: backUp, disaster: stopNodes("*"), rebuilds: true,
		commands: []string{"restore monday --spare-keys --dir new --operator old/operator"}},
	{name: "restore of a cluster by proposal", apps: bothMachines, nodes: 1,
		boundary: backUp, disaster: stopNodes("*"), rebuilds: true,
		commands: []string{"restore monday --spare-keys --dir new --operator old/operator --propose restore.txt",
			"proposal sign restore.txt --dir old/operator", "restore monday --dir new --proposal restore.txt"}},
	{name: "restore of a keyspace", apps: bothMachines, nodes: 1, boundary: backUp,
		commands: []string{"restore monday --keyspace a --yes"}, noRights: keepsUsers},
	{name: "restore of a deleted keyspace", apps: bothMachines, nodes: 1, boundary: backUp,
		commands: []string{"keyspace delete a --yes", "restore monday --keyspace a --yes"}},
	{name: "restore of a table", apps: []appKind{tableApp}, nodes: 1, boundary: backUp,
		commands: []string{"restore monday --keyspace a --table orders --yes"}, noRights: keepsUsers},
	{name: "restore of a snapshot", apps: []appKind{keyspaceApp}, nodes: 1,
		boundary: func(r *trial) { r.tagma("snapshot save monday.db --keyspace a") },
		commands: []string{"keyspace delete a --yes", "restore monday.db --keyspace unused"}, movesTo: "unused"},

	{name: "repair from a lagging survivor", apps: bothMachines, nodes: 8,
		absent: "6", boundary: stopNodes("7"), disaster: leaveOnlyNode7,
		commands: []string{"recover --destroyed 4,5,6 --accept-loss --yes"}},
	{name: "repair without a survivor", apps: bothMachines, nodes: 8, disaster: stopNodes("[4-7]"),
		commands: []string{"recover --destroyed 4,5,6,7 --accept-empty --accept-loss --yes"},
		noTimers: startsEmpty},
	{name: "group from a lagging survivor", apps: bothMachines, nodes: 8,
		absent: "6", boundary: stopNodes("7"), disaster: condemnWithOnlyNode7,
		commands: []string{"recover group 1 --from old/node-7 --destroyed 4,5,6 --accept-loss --wait"}},
	{name: "group from a backup", apps: bothMachines, nodes: 8, boundary: backUp, disaster: stopNodes("[4-7]"),
		commands: []string{"recover condemn 1", "recover group 1 --backup monday --destroyed 4,5,6,7 --seed old/node-0 --accept-loss --wait"}},
	{name: "group from nothing", apps: bothMachines, nodes: 8, disaster: stopNodes("[4-7]"),
		commands: []string{"recover condemn 1", "recover group 1 --destroyed 4,5,6,7 --seed old/node-0 --accept-empty --accept-loss --wait"},
		noTimers: startsEmpty},

	{name: "rebuild from a lagging survivor", apps: bothMachines, nodes: 4,
		absent: "2", boundary: stopNodes("3"), disaster: stopNodes("*"), rebuilds: true,
		commands: []string{"recover quorum --from old/node-3 --spare-keys --dir new --yes"}},
	{name: "rebuild without a group", apps: bothMachines, nodes: 8, disaster: stopNodes("*"), rebuilds: true,
		commands: []string{"recover quorum --from old/node-0 --from old/node-1 --accept-empty --spare-keys --dir new --yes"},
		noTimers: startsEmpty},
	{name: "accepted damage", apps: bothMachines, nodes: 1, disaster: damageLastWrite, rebuilds: true,
		commands: []string{"recover quorum --from old/node-0 --accept-damage --spare-keys --dir new --yes"},
		noTimers: map[appKind]string{serviceApp: "a custom machine loses its whole keyspace"},
		noRights: map[appKind]string{keyspaceApp: "the state has every change of users, or else loses the user"}},
	{name: "choice among states that differ", apps: []appKind{wrapperApp, serviceApp}, nodes: 4,
		boundary: upgradeHalf, disaster: stopWhenStatesDiffer, rebuilds: true,
		commands: []string{"recover quorum " + allFour + " --state-of UNSEEN --spare-keys --dir new --yes"}},
	{name: "restart after states differ", apps: []appKind{wrapperApp, serviceApp}, nodes: 4,
		boundary: upgradeHalf, disaster: restartWithUnseenProgram},
}

// TestEveryRollback requires the same of every path that can take back an acknowledged write.
func TestEveryRollback(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	t.Run("every command has a row", requireRowForEveryCommand)
	for _, row := range rollbacks {
		for _, kind := range row.apps {
			t.Run(row.name+"/"+string(kind), func(t *testing.T) {
				t.Parallel()
				r := newTrial(t, row, kind)
				r.runSavedPart()
				r.runLostPart()
				told := r.rollBack()
				r.requireLoss()
				r.requireNoEarlyTimer()
				r.requireNewNumbersAndToldWatchers()
				r.requireRevocation()
				r.requireReturningRightsNamed(told)
			})
		}
	}
}

// requireRowForEveryCommand compares the table with the help: each command that restores or
// recovers needs a row, and so does each of its flags that accepts a loss.
func requireRowForEveryCommand(t *testing.T) {
	cli := testcluster.NewCLI(t, testcluster.Tagma(t))
	listed := func(pattern string, command ...string) (names []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(cli.Output(append(command, "--help")...), -1) {
			names = append(names, match[1])
		}
		if len(names) == 0 {
			t.Fatalf("the help of %q has no match for %s", command, pattern)
		}
		return names
	}
	commands := listed(`(?m)^  (re(?:store|cover)\S*)  `)
	for _, name := range listed(`(?m)^  ([a-z-]+)  +[A-Z]`, "recover") {
		commands = append(commands, "recover "+name)
	}
	for _, command := range commands {
		var used []string
		own := regexp.MustCompile(`^` + command + ` (--|\d|monday)`)
		for _, row := range rollbacks {
			for _, line := range row.commands {
				if own.MatchString(line) {
					used = append(used, strings.Fields(line)...)
				}
			}
		}
		if used == nil {
			t.Errorf("no row runs `%s`", command)
		}
		for _, flag := range listed(`(?m)^      (--[a-z-]+)`, strings.Fields(command)...) {
			losesWrites := flag == "--state-of" || (strings.HasPrefix(flag, "--accept-") && flag != "--accept-operators")
			if losesWrites && !slices.Contains(used, flag) {
				t.Errorf("no row runs `%s` with %s", command, flag)
			}
		}
	}
}

// trial is one application's way through one rollback.
type trial struct {
	*cluster
	row  rollback
	kind appKind
	app  application

	advice  string        // of status, when the states differed
	highest uint64        // of the revisions or tokens that were acknowledged
	seen    change        // the last of the lost part, as the watcher got it
	watcher <-chan change // has run since the lost part
}

// The values that the application writes. The last lost one has a block of the store to itself.
var (
	savedValue = []byte("saved")
	lostValues = [][]byte{largePut(0).Value, largePut(1).Value}
	lastValue  = lostValues[1]
)

func newTrial(t *testing.T, row rollback, kind appKind) *trial {
	c := createCluster(t, row.nodes, func(g *client.Genesis) {
		if row.nodes == 8 {
			twoGroups(g)
			g.Groups[1] = files.GenesisGroup{ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}}
		}
	})
	if build := customMachines[string(kind)]; build != nil {
		binary, err := os.Executable()
		c.check(err)
		c.machine, c.cli = build(false), c.program(binary).Env(programVariable+"="+string(kind))
	}
	c.start("old/node-*")
	return &trial{cluster: c, row: row, kind: kind}
}

func (r *trial) runSavedPart() {
	absent := "old/node-" + r.row.absent
	r.stop(absent)
	r.app = openApplication(r.cluster, r.kind, inSecond)
	r.highest = r.app.write(savedValue)
	r.start(absent)
	if r.row.boundary != nil {
		r.row.boundary(r)
	}
}

func (r *trial) runLostPart() {
	r.tagma("client revoke client-1")
	r.app.renewAndRevoke()
	r.watcher = r.app.watch(nil)
	for _, value := range lostValues {
		r.highest = max(r.highest, r.app.write(value))
		r.seen = r.next(r.watcher)
		r.check(r.seen.err)
	}
}

// rollBack returns all that the commands have printed.
func (r *trial) rollBack() (told string) {
	if r.row.disaster != nil {
		r.row.disaster(r)
	}
	unseen := "0"
	if bytes.Equal(r.seen.value, lastValue) {
		unseen = "3"
	}
	for _, line := range r.row.commands {
		told += r.exits(0, "", strings.Replace(line, "UNSEEN", unseen, 1))
	}
	if r.row.commands == nil {
		told = r.advice
	}
	if r.row.rebuilds {
		r.start("new/node-*")
	}
	if s, ok := r.app.(*store); ok && r.row.movesTo != "" {
		s.keys = s.keys.Keyspace(r.row.movesTo)
	}
	return told
}

func (r *trial) next(changes <-chan change) change {
	r.Helper()
	testcluster.Until(r, "a watcher gets neither a change nor an error", func() bool { return len(changes) > 0 })
	return <-changes
}

// requireLoss checks the row itself.
func (r *trial) requireLoss() {
	var value []byte
	testcluster.Await(r, func() (err error) {
		value, err = r.app.read()
		return err
	})
	if bytes.Equal(value, r.seen.value) {
		r.Fatal("the last write was not taken back")
	}
}

func (r *trial) requireNoEarlyTimer() {
	if why := r.row.noTimers[r.kind]; why != "" {
		r.Log("no timer is left, because", why)
	} else if err := r.app.checkTimers(); err != nil {
		r.Error(err)
	}
}

func (r *trial) requireNewNumbersAndToldWatchers() {
	early := r.app.watch(&r.seen)
	for range 1 + len(lostValues) { // without a jump, these would pass the watcher's position
		if number := r.app.write([]byte("new")); number <= r.highest {
			r.Errorf("a write gets the revision or token %d, and %d was acknowledged before", number, r.highest)
		}
	}
	for name, changes := range map[string]<-chan change{"kept running": r.watcher, "resumed at once": early, "resumed after new writes": r.app.watch(&r.seen)} {
		if got := r.next(changes); !saysHistoryIsGone(got.err) {
			r.Errorf("a watcher that has seen a lost write and %s gets %.20q and the error %v", name, got.value, got.err)
		}
	}
}

func saysHistoryIsGone(err error) bool {
	var lost *client.EventsLostError
	return errors.Is(err, client.ErrRolledBack) || errors.Is(err, kv.CodeCompacted) || errors.Is(err, client.ErrStaleCursor) || errors.As(err, &lost)
}

// admitting counts the running nodes that accept a client's key, and those that refuse it.
func (r *trial) admitting(name string) (accept, refuse int) {
	dir := "old/node-0"
	if len(r.glob("new")) > 0 {
		dir = "new/node-0"
	}
	for _, keyspace := range []string{inFirst, inSecond} {
		x := testcluster.Connect(r, client.Options{Genesis: r.genesis(dir), Key: r.nodes.Key(name), Keyspace: keyspace})
		for _, p := range x.Probe(r.Context()) {
			if p.Connected {
				accept++
			} else if strings.Contains(p.Failure, transport.Unwelcome.String()) {
				refuse++
			}
		}
		x.Close()
	}
	return accept, refuse
}

func (r *trial) requireRevocation() {
	if accept, _ := r.admitting("client-2"); accept == 0 {
		r.Error("no node accepts a key that was never revoked")
	}
	if accept, refuse := r.admitting("client-1"); accept > 0 || refuse == 0 {
		r.Errorf("%d replicas accept a key that was revoked in the lost part, and %d refuse it", accept, refuse)
	}
}

var returningRights = regexp.MustCompile(`users.* return|the restore includes.* user|users need a password`)

func (r *trial) requireReturningRightsNamed(told string) {
	if why := r.row.noRights[r.kind]; why != "" && r.app.hasRevokedUser() {
		r.Errorf("a deleted user is back, although %s", why)
	} else if why == "" && !returningRights.MatchString(told) {
		r.Errorf("the commands do not say which rights may return:\n%s", told)
	}
}

func backUp(r *trial) { r.tagma("backup monday") }

func stopNodes(pattern string) func(*trial) {
	return func(r *trial) { r.stop("old/node-" + pattern) }
}

func leaveOnlyNode7(r *trial) {
	r.stop("old/node-[4-6]")
	r.start("old/node-7")
}

func condemnWithOnlyNode7(r *trial) {
	leaveOnlyNode7(r)
	r.tagma("recover condemn 1")
	testcluster.Until(r, "the fence", func() bool { return len(r.glob("old/node-7/groups/1/fence")) == 1 })
}

func damageLastWrite(r *trial) {
	ballast := openApplication(r.cluster, r.kind, "ballast")
	testcluster.Until(r, "the value to leave the WAL", func() bool {
		for range 128 {
			ballast.write(make([]byte, 128<<10))
		}
		return !slices.ContainsFunc(r.glob("old/node-0/log/*.segment"), func(path string) bool {
			content, err := os.ReadFile(path)
			return err != nil || bytes.Contains(content, lastValue)
		})
	})
	r.stop("old/node-*")
	flipped, err := inject.FlipContent(r.nodes.NodeDir(0), ".sst", lastValue[100:116])
	if r.check(err); flipped == 0 {
		r.Fatal("the store lacks the value")
	}
}

// upgradeHalf gives nodes 2 and 3 a program that stores another lastValue.
func upgradeHalf(r *trial) {
	old := r.machine
	r.machine = customMachines[string(r.kind)](true)
	for _, dir := range []string{"old/node-2", "old/node-3"} {
		r.stop(dir)
		r.start(dir)
	}
	r.machine = old
}

func stopWhenStatesDiffer(r *trial) {
	testcluster.Await(r, func() error {
		status := r.cli.Run("status", "--timeout", "2s")
		r.advice = status.Text()
		return status.Check(4, "STATES DIFFER")
	})
	r.stop("old/node-*")
}

// restartWithUnseenProgram starts all nodes with the program whose last write the watcher has not seen.
func restartWithUnseenProgram(r *trial) {
	stopWhenStatesDiffer(r)
	r.machine = customMachines[string(r.kind)](bytes.Equal(r.seen.value, lastValue))
	r.start("old/node-*")
}
