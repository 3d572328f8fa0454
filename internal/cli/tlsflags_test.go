//go:build unix

package cli

import (
	"fmt"
	"net/http"
	"strings"
	"syscall"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// checkMetricsTLS runs a gateway, and the node of another cluster, whose metrics need a client certificate.
func (c *cluster) checkMetricsTLS() {
	server, scraper, single := testcluster.NewCertificate(c.t), testcluster.NewCertificate(c.t), testcluster.Create(c.t, testcluster.Genesis(1))
	for _, line := range [][]string{{"gateway", "--listen=127.0.0.1:0"}, {"start", single.NodeDir(0)}} {
		address := testport.Address(c.t)
		line = append(line, "--metrics", address, "--metrics-cert", server.File, "--metrics-cert-key", server.KeyFile, "--metrics-cacert", scraper.File)
		p := c.cli().Start(line...)
		testcluster.Await(c.t, func() error { return scrape(server.Client(scraper.Pair), "https://"+address) })
		if scrape(server.Client(), "https://"+address) == nil || scrape(server.Client(server.Pair), "https://"+address) == nil || scrape(server.Client(), "http://"+address) == nil {
			c.t.Errorf("%s serves metrics without the scraper's certificate", strings.Join(line, " "))
		}
		c.must(p.Stop(syscall.SIGTERM))
	}
}

func scrape(c *http.Client, url string) error {
	response, err := c.Get(url + "/metrics")
	if err != nil {
		return err
	}
	if err := response.Body.Close(); err != nil || response.StatusCode == http.StatusOK {
		return err
	}
	return fmt.Errorf("status %d", response.StatusCode)
}
