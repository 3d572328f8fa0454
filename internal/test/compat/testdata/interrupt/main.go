// Command interrupt writes the copies of the fixture "interrupted". scripts/fixtures.sh builds it
// with the packages of the release.
//
//	interrupt CLUSTER-DIR BACKUP OUTPUT-DIR
//
// A phase of a restore lasts milliseconds, so a signal cannot stop a cluster in a chosen one. The
// program therefore lets the two nodes take turns, with SIGSTOP and SIGCONT. A phase cannot end
// before node 1 has had a turn. So when group 0, on node 0, shows a new phase, the shards on node 0
// have begun its task and those on node 1 have not. The program then copies the stopped nodes' files.
package main

import (
	"context"
	"crypto/sha256"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

const turn = time.Second

var (
	ctx                  = context.Background()
	cluster, backup, out = os.Args[1], os.Args[2], os.Args[3]
	operator             = client.Options{Dir: filepath.Join(cluster, "operator"), Timeout: time.Minute}
	conn                 = must(admin.Open(operator))
)

func main() {
	log.SetFlags(log.Lshortfile)
	fence()
	ended := upload(false)
	advanceTo(directory.RestoreClosing)
	must(conn.Do(ctx, 0, &control.SteerRestore{ID: must(conn.Directory(ctx)).Restore.ID, Action: directory.CancelRestore}))
	advanceTo(directory.RestoreCancelled)
	save("cancelled")
	run(0, 1)
	log.Print("the first restore: ", <-ended)

	ended = upload(true)
	for i, name := range []string{"settling", "checking", "closing", "switching", "finished"} {
		advanceTo(directory.RestoreSettling + directory.RestorePhase(i))
		save(name)
	}
	run(0, 1)
	check(<-ended)
}

// fence abandons a transaction whose coordinator is "left", on node 0. A waiter has it ask "right", on
// node 1, for a fence, and the answer does not arrive. Another is cancelled before any part was sent.
func fence() {
	left := must(client.Open(client.Options{Dir: cluster, Keyspace: "left", Timeout: time.Minute}))
	defer left.Close()
	right := left.Keyspace("right")
	must(right.Execute(ctx, kv.Put{Key: []byte("key"), Value: []byte("before")}))
	must(left.Execute(ctx, kv.Put{Key: []byte("key"), Value: []byte("before")}))
	part := kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("key"), Value: []byte("fenced")}}}
	prepare := func(nonce uint64) kv.Prepare {
		digest := sha256.Sum256(part.Encode())
		m := twophase.Manifest{Nonce: [2]uint64{nonce}, Deadline: time.Now().UnixMilli() + twophase.Window - 500,
			Parts: []twophase.Member{{Keyspace: "left", Digest: digest}, {Keyspace: "right", Digest: digest}}}
		copy(m.Client[:], must(client.ReadKey(filepath.Join(cluster, "client", client.KeyFile)))[32:])
		return kv.Prepare{Manifest: m.Encode(), Part: part, Ticket: nonce}
	}
	abandoned, cancelled := prepare(1), prepare(2)
	run(0)
	if reply := must(left.Execute(ctx, kv.Cancel{Manifest: cancelled.Manifest})).Reply; !reply.(kv.CancelReply).Aborted {
		log.Fatalf("the cancellation has left no fence: %+v", reply)
	}
	must(left.Execute(ctx, abandoned))
	waiting, cancel := context.WithTimeout(ctx, 2*turn)
	defer cancel()
	if _, _, err := left.Get(waiting, []byte("key")); err == nil {
		log.Fatal("the abandoned part holds no lock")
	}
	run(1)
	time.Sleep(turn)
	save("fences")
	run(1)
	if reply := must(right.Execute(ctx, abandoned)).Reply; reply != (kv.RefusalReply{Late: true}) {
		log.Fatalf("the participant has no fence: %+v", reply)
	}
	run(0, 1)
	_, _, err := left.Get(ctx, []byte("key"))
	check(err)
}

// upload begins a restore, and returns when it has all pages and only node 0 runs. A task of
// node 1 is then pending, which keeps the restore settling.
func upload(saveHalf bool) <-chan error {
	ended, uploaded := make(chan error, 1), make(chan struct{})
	hold := sync.OnceFunc(func() {
		run(0)
		task := &directory.RunTask{Kind: directory.ResetAccess, Keyspace: []byte("right")}
		check(conn.Submit(ctx, must(conn.Approve(must(conn.Directory(ctx)), task, conn.Key()))))
		close(uploaded)
	})
	progress := func(sent, total int64) {
		if sent == total {
			hold()
		} else if sent > 0 && saveHalf {
			saveHalf = false
			save("uploading")
			run(0, 1)
		}
	}
	go func() {
		_, err := node.RestoreKeyspace(ctx, operator, node.KeyspaceRestore{Backup: backup, Keyspace: "default", Table: "bank", Replace: true, Progress: progress})
		ended <- err
	}()
	select {
	case <-uploaded:
	case err := <-ended:
		log.Fatal("the restore has ended early: ", err)
	}
	return ended
}

// advanceTo gives the nodes turns until the restore is in a phase. Node 0 has the first and the last.
func advanceTo(phase directory.RestorePhase) {
	for range 20 {
		run(0)
		time.Sleep(turn)
		if now := must(conn.Directory(ctx)).Restore.Phase; now == phase {
			return
		} else if now > phase {
			log.Fatalf("the restore is %s, and was not seen %s", now, phase)
		}
		run(1)
		time.Sleep(turn)
	}
	log.Fatalf("the restore is still not %s", phase)
}

// run lets only these nodes run.
func run(ids ...int) {
	signal := func(id int, s syscall.Signal) {
		pid := must(os.ReadFile(filepath.Join(cluster, "node-"+strconv.Itoa(id), "pid")))
		check(syscall.Kill(must(strconv.Atoi(strings.TrimSpace(string(pid)))), s))
	}
	signal(0, syscall.SIGSTOP)
	signal(1, syscall.SIGSTOP)
	for _, id := range ids {
		signal(id, syscall.SIGCONT)
	}
}

// save stops both nodes and copies the cluster, without the disk reserves.
func save(name string) {
	run()
	target := filepath.Join(out, name)
	check(os.Mkdir(target, 0o700))
	check(exec.Command("sh", "-c", `tar -C "$0" --exclude=reserve -c . | tar -C "$1" -x`, cluster, target).Run())
	log.Print("saved ", name)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Output(3, err.Error())
		os.Exit(1)
	}
}
