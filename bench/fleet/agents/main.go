// Command agents serves a fleet.Process on its standard input and output, until the input ends.
// If it has an argument, it writes its CPU profile to that file.
package main

import (
	"errors"
	"io"
	"log"
	"net/rpc"
	"os"
	"runtime/pprof"

	"github.com/tagma-db/tagma/bench/fleet"
)

func main() {
	if err := serve(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func serve(args []string) (err error) {
	if len(args) > 0 {
		file, failure := os.Create(args[0])
		if failure != nil {
			return failure
		}
		defer func() {
			pprof.StopCPUProfile()
			err = errors.Join(err, file.Close())
		}()
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
	}
	if err := rpc.Register(new(fleet.Process)); err != nil {
		return err
	}
	rpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout})
	return nil
}
