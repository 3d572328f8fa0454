// Command counter is a replicated service on the library: a counter that stays
// right when one of its four replicas lies. See docs/guides/own-state-machine.md.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

type counter struct{}

// MachineName implements machine.Named: no other program starts on a counter's directory.
func (counter) MachineName() string { return "counter" }

// Execute implements machine.Machine: every replica runs the same operations in
// the same order on its own rows, and must come to the same result.
func (counter) Execute(rows machine.Rows, call machine.Call) []byte {
	sum := make([]byte, 8)
	if value, ok := rows.Get([]byte("sum")); ok {
		copy(sum, value)
	}
	if len(call.Op) == 8 { // operations are hostile input: all else adds nothing
		binary.BigEndian.PutUint64(sum, binary.BigEndian.Uint64(sum)+binary.BigEndian.Uint64(call.Op))
		rows.Set([]byte("sum"), sum)
	}
	return sum
}

const usage = `usage:
  counter node DIR/node-N
  counter add DIR AMOUNT
  counter backup DIR/node-N BACKUP
  counter restore NEW-DIR DIR/operator BACKUP
  counter recover NEW-DIR DIR/operator DIR/node-N...`

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "node":
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		must(0, node.Run(ctx, node.Options{Dir: args[1], Machine: counter{}, Log: slog.Default()}))
	case len(args) == 3 && args[0] == "add":
		c := must(client.Open(client.Options{Dir: args[1]}))
		defer c.Close()
		amount := must(strconv.ParseUint(args[2], 10, 64))
		sum := must(c.Do(context.Background(), binary.BigEndian.AppendUint64(nil, amount)))
		fmt.Println(binary.BigEndian.Uint64(sum))
	case len(args) == 3 && args[0] == "backup":
		must(node.WriteBackup(counter{}, args[1], args[2]))
	case len(args) == 4 && args[0] == "restore":
		must(node.Restore(counter{}, args[3], node.NewCluster{Dir: args[1], Operator: args[2], SpareKeys: true}))
	case len(args) >= 4 && args[0] == "recover":
		if !must(node.Recover(counter{}, args[3:], node.NewCluster{Dir: args[1], Operator: args[2], SpareKeys: true})).Complete() {
			log.Print("warning: acknowledged additions may be lost")
		}
	default:
		log.Fatal(usage)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
