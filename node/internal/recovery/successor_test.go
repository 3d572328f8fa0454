package recovery

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func numberedKey(role string, i int) auth.PublicKey {
	seed := sha256.Sum256(fmt.Append(nil, role, i))
	return auth.NewSigner(ed25519.NewKeyFromSeed(seed[:])).Public()
}

// largeState is the state of a cluster of that size, without its rows.
func largeState(t *testing.T, operator auth.PublicKey, nodes int, clients []directory.Client) firstState {
	f := &directory.Founding{Threshold: 1, Operators: []directory.Operator{{Key: operator, Name: "operator"}}, Policy: directory.FirstPolicy(protocol.Newest)}
	for id := range nodes {
		f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: numberedKey("node", id), Address: fmt.Sprintf("node-%d.example.org:7400", id), Zone: fmt.Sprint("zone-", id%10)}})
	}
	for _, x := range clients {
		f.Policy.Put(x)
	}
	f.Groups = planner.Layout(f.Nodes, 4)
	noError(t, f.Check())
	s := &workcopy.State{Genesis: &client.Genesis{Name: "test", Protocol: protocol.V2, Params: client.DefaultGenesisParams()},
		Directory: directory.NewCopy(f, nil, nil).Snapshot, Protocol: protocol.Newest}
	state := message.Checkpoint{Seq: 1 << 20, Time: time.Now().UnixMilli(), Root: sha256.Sum256(nil)}
	for _, g := range f.Groups {
		s.Parts = append(s.Parts, workcopy.Part{GroupState: workcopy.GroupState{Group: g.ID, State: state}, Ranges: g.Ranges})
	}
	return firstState{State: s}
}

// propose returns a genesis without node keys.
func (s firstState) propose(to NewCluster) (*client.Genesis, error) {
	l, err := s.layOut(to)
	if err != nil {
		return nil, err
	}
	return s.successor(to, l, "", s.Directory.Head.Operators, time.Now())
}

// The clients have no names and fill the policy, and the genesis escapes their patterns.
func TestLargestClusterCanBeRestored(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	clients := make([]directory.Client, directory.MaxPrincipals)
	for i := range clients {
		clients[i] = directory.Client{Key: numberedKey("client", i), Keyspaces: []string{strings.Repeat("\x01", 209)}}
	}
	operator := auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	s := largeState(t, operator.Public(), 2000, clients)
	g, err := s.propose(NewCluster{})
	noError(t, err)
	for id := range g.Nodes {
		g.Nodes[id].Key = s.Directory.Nodes[id].Key.String()
	}
	p, err := files.ProposeGenesis(g, 1)
	noError(t, err)
	p.Sign(operator)
	path := filepath.Join(t.TempDir(), "file")
	noError(t, os.WriteFile(path, admin.ProposalText(p), 0o600))
	_, err = admin.ReadProposal(path)
	noError(t, err)

	g.Sign(operator)
	noError(t, os.WriteFile(path, g.Encode(), 0o600))
	read, err := files.ReadGenesis(path)
	if noError(t, err); read.Protocol != protocol.Newest || len(read.Clients) != len(clients) || len(read.Nodes) != 2000 {
		t.Errorf("the genesis has protocol %d, %d clients and %d nodes", read.Protocol, len(read.Clients), len(read.Nodes))
	}
	if _, err := s.propose(NewCluster{Nodes: g.Nodes[:4]}); err == nil || !strings.Contains(err.Error(), "need at least") {
		t.Errorf("onto four nodes: %v", err)
	}
	noError(t, os.WriteFile(path, make([]byte, 2<<20), 0o600))
	if _, err := files.ReadGenesis(path); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("a large file that is no genesis: %v", err)
	}
}

// A backup copies group 0 first, and the other groups may have been upgraded since.
func TestUpgradeDuringABackupReachesTheNewDirectory(t *testing.T) {
	started := &directory.Upgrade{Upgrade: datadir.ThisBuild(protocol.Newest)}
	for _, inherited := range []*directory.Upgrade{nil, started} {
		s, policy := largeState(t, numberedKey("operator", 0), 8, nil), directory.FirstPolicy(protocol.V2)
		s.Directory.Policy, s.Directory.Upgrade = &policy, inherited
		g, err := s.propose(NewCluster{})
		if noError(t, err); g.Protocol != protocol.Newest {
			t.Errorf("with the upgrade %v in group 0, the genesis has protocol %d", inherited, g.Protocol)
		}
	}
}

func TestClientsOfOneNameGetTheirOwnDirectories(t *testing.T) {
	dir := t.TempDir()
	noError(t, generateKeys(dir, nil, []directory.Client{{Key: numberedKey("client", 0), Name: "app"}, {Key: numberedKey("client", 1), Name: "app"}}))
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("the directories are %v", entries)
	}
}

func TestManyClientsShareOneGenesisFile(t *testing.T) {
	x := &installation{genesis: &client.Genesis{Clients: make([]string, 1000)}}
	var infos []os.FileInfo
	for _, dir := range []string{t.TempDir(), t.TempDir()} {
		noError(t, x.writeGenesis(dir))
		info, err := os.Stat(filepath.Join(dir, files.GenesisFile))
		noError(t, err)
		infos = append(infos, info)
	}
	if !os.SameFile(infos[0], infos[1]) || infos[1].Size() != int64(len(x.genesis.Encode())) {
		t.Error("each client has a copy of its own")
	}
}

// The cluster was founded with a version whose genesis cannot list so many.
func TestMoreClientsThanEarlierVersionsCanBeRestored(t *testing.T) {
	clients := make([]directory.Client, directory.MaxPrincipals+1)
	for i := range clients {
		clients[i].Key = sha256.Sum256(fmt.Append(nil, i))
	}
	s := largeState(t, numberedKey("operator", 0), 4, clients)
	g, err := s.propose(NewCluster{})
	noError(t, err)
	for id := range g.Nodes {
		g.Nodes[id].Key = s.Directory.Nodes[id].Key.String()
	}
	_, err = files.ProposeGenesis(g, 1)
	if noError(t, err); len(g.Clients) != len(clients) || !protocol.Has(g.Protocol, protocol.ManyClients) {
		t.Errorf("the genesis has protocol %d and %d clients", g.Protocol, len(g.Clients))
	}
}
