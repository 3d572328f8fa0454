package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// test is a top-level test, as "DIRECTORY NAME". Each runs in a process of its own, so that a crash, a hang
// and the programs that it starts are all its own.
type test string

func (t test) split() (dir, name string) {
	dir, name, _ = strings.Cut(string(t), " ")
	return dir, name
}

func (t test) dir() string {
	dir, _ := t.split()
	return dir
}

// cost is the time that a test takes, or may take.
type cost struct{ CPU, Wall time.Duration }

// controlLimit bounds a test without mutants.
var controlLimit = cost{CPU: 5 * time.Minute, Wall: 10 * time.Minute}

// limit bounds a test with mutants. The CPU time catches a loop, and does not depend on the machine's load.
func (c cost) limit() cost {
	return cost{CPU: 2*time.Second + 3*c.CPU, Wall: 30*time.Second + 8*c.Wall}
}

const (
	maxResidentBytes = 3 << 30
	maxOutputBytes   = 16 << 10
)

// outcome is how one run of a test ended.
type outcome struct {
	passed, exceeded bool
	cost             cost
	hit, covered     []*site // the checks that refused, or the mutants that would make a difference; those whose statement ran
	output           string  // its start, if it failed
}

// try runs a test with some mutants switched on.
func (b *build) try(ctx context.Context, t test, on []*site, limit cost) (o outcome, err error) {
	dir, name := t.split()
	program, err := b.program(ctx, dir)
	if err != nil {
		return o, err
	}
	temp, err := os.MkdirTemp("", "m") // short, because tests put sockets in it
	if err != nil {
		return o, err
	}
	defer func() { _ = os.RemoveAll(temp) }() // what a killed test leaves may resist, and changes no result
	hits, hitsErr := os.Create(filepath.Join(temp, "hits"))
	out, outErr := os.Create(filepath.Join(temp, "output"))
	if err := errors.Join(hitsErr, outErr); err != nil {
		return o, err
	}
	defer func() { err = errors.Join(err, hits.Close(), out.Close()) }()
	var numbers []string
	for _, s := range on {
		numbers = append(numbers, strconv.Itoa(b.numbers[s]))
	}
	cmd := exec.Command(program, "-test.run=^"+name+"$", "-test.failfast")
	cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.Join(b.root, dir), out, out
	cmd.Env = append(slices.Clone(b.env), "PWD="+cmd.Dir, "TMPDIR="+temp, "MUTATE_LOG="+hits.Name(), "MUTATE_ON="+strings.Join(numbers, " "))
	if o, err = supervise(ctx, cmd, limit); err != nil {
		return o, err
	}
	if !o.passed {
		start, err := io.ReadAll(io.NewSectionReader(out, 0, maxOutputBytes))
		if err != nil {
			return o, err
		}
		o.output = string(start)
	}
	o.hit, o.covered, err = b.readHits(hits)
	return o, err
}

func (b *build) readHits(log io.Reader) (hit, covered []*site, err error) {
	text, err := io.ReadAll(log)
	for _, word := range slices.Compact(slices.Sorted(strings.FieldsSeq(string(text)))) {
		switch n, err := strconv.Atoi(word); {
		case err != nil || n < 0 || n >= 2*len(b.sites):
			return nil, nil, fmt.Errorf("a test wrote %q to the log of the probes", word)
		case n < len(b.sites):
			hit = append(hit, b.sites[n])
		default:
			covered = append(covered, b.sites[n-len(b.sites)])
		}
	}
	return hit, covered, err
}

// supervise runs a command within a limit, and then ends all processes that it has started.
func supervise(ctx context.Context, cmd *exec.Cmd, limit cost) (o outcome, err error) {
	if err := startGroup(cmd); err != nil {
		return o, err
	}
	started, ended, poll := time.Now(), make(chan error, 1), time.NewTicker(200*time.Millisecond)
	defer poll.Stop()
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case failure := <-ended:
			killGroup(cmd)
			o.passed, o.cost = failure == nil, cost{cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), time.Since(started)}
			return o, ctx.Err()
		case <-poll.C:
			cpu, resident := usage(cmd)
			o.exceeded = o.exceeded || cpu > limit.CPU || time.Since(started) > limit.Wall || resident > maxResidentBytes
			if o.exceeded || ctx.Err() != nil {
				killGroup(cmd)
			}
		}
	}
}
