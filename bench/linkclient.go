package main

import (
	"context"
	crand "crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/netns"
)

// linkClientCommand is the argument with which this program runs itself on a client host.
const linkClientCommand = "link-client"

// access is a way to reach a system. One field is set.
type access struct {
	Members   []string // of etcd
	Gateway   string
	ClientDir string
}

type linkJob struct {
	Access         access
	Callers, Value int
	Duration       time.Duration
}

type linkResult struct {
	Latencies []time.Duration
	Seconds   float64
}

// linkClient is the process of one client host. It prints an empty result once it is
// connected, starts when its input ends, and then prints the real one.
type linkClient struct {
	cmd     *exec.Cmd
	in      io.Closer
	results *json.Decoder
}

func startLinkClient(ctx context.Context, host *netns.Host, job linkJob) (*linkClient, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	c := &linkClient{cmd: exec.CommandContext(ctx, self, linkClientCommand, string(text))}
	c.cmd.Stderr = os.Stderr
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.results = json.NewDecoder(out)
	if err := host.Start(c.cmd); err != nil {
		return nil, err
	}
	if err := c.results.Decode(&linkResult{}); err != nil {
		c.close()
		return nil, fmt.Errorf("a client did not connect: %w", err)
	}
	return c, nil
}

func (c *linkClient) run(result *linkResult) error {
	_ = c.in.Close() // if the client has ended, there is no result
	if err := c.results.Decode(result); err != nil {
		return fmt.Errorf("a client failed: %w", err)
	}
	return nil
}

func (c *linkClient) close() {
	_ = c.cmd.Process.Kill() // it may have ended
	_ = c.cmd.Wait()
}

// runLinkClient is the main function of that process.
func runLinkClient(text string) error {
	var job linkJob
	if err := json.Unmarshal([]byte(text), &job); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), job.Duration+patience)
	defer cancel()
	s, err := job.Access.connect(ctx)
	if err != nil {
		return err
	}
	if err := parallel(job.Callers, func(caller int) error { return s.put(ctx, caller, pairOf(caller, 0)) }); err != nil {
		return err
	}
	out := json.NewEncoder(os.Stdout)
	if err := out.Encode(linkResult{}); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	latencies, start := make([][]time.Duration, job.Callers), time.Now()
	if err := parallel(job.Callers, func(caller int) (err error) {
		for value := make([]byte, job.Value); err == nil && time.Since(start) < job.Duration; {
			_, _ = crand.Read(value) // it never fails
			began := time.Now()
			err = s.put(ctx, caller, pair{keyOf(rand.IntN(hotKeys)), value})
			latencies[caller] = append(latencies[caller], time.Since(began))
		}
		return err
	}); err != nil {
		return err
	}
	return out.Encode(linkResult{slices.Concat(latencies...), time.Since(start).Seconds()})
}

// connect returns a client that lasts as long as the process.
func (a access) connect(ctx context.Context) (_ store, err error) {
	l, s := &lab{}, &system{}
	switch {
	case a.ClientDir != "":
		err = l.connectTagma(ctx, s, a.ClientDir)
	case a.Gateway != "":
		err = l.connectEtcd(s, a.Gateway)
	default:
		err = l.connectLeader(ctx, s, a.Members)
	}
	return s.store, err
}
