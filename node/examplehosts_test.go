package node_test

import (
	"log"
	"os"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// examplePorts is a testport.Owner for examples, which have no testing.T.
type examplePorts []func()

func (*examplePorts) Helper()                           {}
func (*examplePorts) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }
func (p *examplePorts) Cleanup(release func())          { *p = append(*p, release) }

// exampleHosts returns an empty directory and n free loopback addresses.
func exampleHosts(n int) (dir string, addresses []string, cleanup func()) {
	dir, err := os.MkdirTemp("", "tagma-example-")
	if err != nil {
		log.Fatal(err)
	}
	var ports examplePorts
	for range n {
		addresses = append(addresses, testport.Address(&ports))
	}
	return dir, addresses, func() {
		for _, release := range ports {
			release()
		}
		if err := os.RemoveAll(dir); err != nil {
			log.Fatal(err)
		}
	}
}
