package demo

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// maxFile bounds demo.json and a node's pid file, in bytes.
const maxFile = 1 << 20

// File is demo.json: where the nodes of a demo are.
type File struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Client  string `json:"client"`  // folder
	Gateway string `json:"gateway"` // address for etcd's clients
	Nodes   []Node `json:"nodes"`   // by id
	Console string `json:"console"` // URL, without its token

	DynamoDB string `json:"dynamodb,omitempty"` // URL for DynamoDB's clients, if they are served
	// Their access key is only printed, because other users may read this file.
	AccessKeyID, Secret string `json:"-"`
	// ConsoleLink is Console with the token, which is only printed for the same reason.
	ConsoleLink string `json:"-"`
}

// Node is one node of a demo.
type Node struct {
	ID      int    `json:"id"`
	Address string `json:"address"`
	Monitor string `json:"monitor"` // /metrics /livez /readyz /debug/state /debug/pprof/
	PID     int    `json:"pid"`
	Dir     string `json:"dir"` // name in the demo's directory
}

// ReadFile returns the record of the last demo that ran in dir, without the nodes whose
// directories are gone. It is empty if no demo has run there.
func ReadFile(dir string) (file File, _ error) {
	path := filepath.Join(dir, "demo.json")
	text, err := input.ReadText(path, maxFile)
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return File{}, fmt.Errorf("%s: %w", path, err)
	}
	file.Nodes = slices.DeleteFunc(file.Nodes, func(n Node) bool {
		return n.ID < 0 || !ofCluster.MatchString(n.Dir) || !files.Exists(dir, n.Dir)
	})
	return file, nil
}

// write replaces demo.json so that readers see the old or the new content. The temporary
// name is one that ofCluster knows.
func (d *Demo) write(file *File) error {
	text, err := json.MarshalIndent(file, "", "  ")
	if err != nil {
		return err
	}
	return files.WriteOutput(filepath.Join(d.dir, "demo.json"), append(text, '\n'))
}

// PIDs returns the processes that run the nodes of the demo in dir, also those that were
// restarted by hand. There are none if dir has no demo.
func PIDs(dir string) (pids []int) {
	file, _ := ReadFile(dir) // an unreadable file lists no nodes
	for _, n := range file.Nodes {
		if pid := NodePID(filepath.Join(dir, n.Dir)); pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids
}

// ofCluster are the names of what init, demo and node replace make in a folder.
var ofCluster = regexp.MustCompile(`^(node-\d+(-\d+)?|client(-\d+)?|operator(-\d+)?|demo\.json(\.new|\.part)?)$`)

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
		return asowner.RemoveAll(dir)
	}
	for _, e := range owned { // a mount point stays
		err = errors.Join(err, asowner.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// running are the processes of nodes that run in the folder, with blanks between.
func (d *Demo) running() string {
	var pids []string
	folders, _ := fs.Glob(os.DirFS(d.dir), "node-*") // also those of node replace
	for _, name := range folders {
		if pid := NodePID(filepath.Join(d.dir, name)); pid > 0 {
			pids = append(pids, strconv.Itoa(pid))
		}
	}
	return shell.Line(pids...)
}

// CheckServed refuses a cluster whose nodes would all refuse to start, before any of their logs is touched.
func (d *Demo) CheckServed() (err error) {
	names, _ := fs.Glob(os.DirFS(d.dir), "node-*") // the pattern is valid
	for _, name := range names {
		dir := filepath.Join(d.dir, name)
		if refusal := files.CheckServed(dir); refusal != nil {
			err = cmp.Or(err, refusal)
		} else if g, known, unread := files.ReadKnown(dir); unread == nil && files.Served(g, known.Snapshot) {
			return nil
		}
	}
	return err
}

// NodePID is the process that runs the node of a folder, 0 if none does.
func NodePID(folder string) int {
	if pid := ReadPID(folder); pid > 0 && alive(pid) && runsNode(pid, folder) {
		return pid
	}
	return 0
}

// ReadPID is the process id in a node's folder, 0 if there is none.
func ReadPID(folder string) int {
	text, err := input.ReadText(filepath.Join(folder, "pid"), maxFile)
	if err != nil {
		return 0
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// runsNode reports whether a process seems to be a node of that name: process
// ids are used again. Where that cannot be seen it says yes.
func runsNode(pid int, folder string) bool {
	line, err := asowner.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return true
	}
	return strings.Contains(string(line), "start\x00") && strings.Contains(string(line), filepath.Base(folder))
}
