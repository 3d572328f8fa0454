package live

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// worker is a client in a process of its own, which is how it gets onto another host.
// It works in steps: it writes a line of JSON after each, and waits for a line to go on.
type worker struct {
	cmd     *exec.Cmd
	in      io.Writer
	reports *json.Decoder
}

// job says what a worker does. One field is set.
type job struct {
	Puts    *puts
	Checked *checked
}

// startWorker returns once the worker is connected and waits for its first step.
func startWorker(ctx context.Context, host *netns.Host, j job) (*worker, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(j)
	if err != nil {
		return nil, err
	}
	w := &worker{cmd: exec.CommandContext(ctx, self, "worker", string(text))}
	w.cmd.Stderr = os.Stderr
	inject.Own(w.cmd)
	if w.in, err = w.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	w.reports = json.NewDecoder(out)
	if err := host.Start(w.cmd); err != nil {
		return nil, err
	}
	if _, err := report[struct{}](w); err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

// next lets the worker go on. If it has ended, its next report says so.
func (w *worker) next() { _, _ = io.WriteString(w.in, "\n") }

// report waits for the end of the worker's step.
func report[T any](w *worker) (r T, err error) {
	if err := w.reports.Decode(&r); err != nil {
		return r, fmt.Errorf("a client process ended without a report: %w", err)
	}
	return r, nil
}

func (w *worker) close() {
	_ = w.cmd.Process.Kill() // it may have ended
	_ = w.cmd.Wait()
}

// steps is the worker's own end of that exchange.
type steps struct {
	next    <-chan struct{} // closed when the input ends
	reports *json.Encoder
}

// done reports a step and waits for the next.
func done[T any](s steps, report T) error {
	if err := s.reports.Encode(report); err != nil {
		return err
	}
	if _, more := <-s.next; !more {
		return io.ErrUnexpectedEOF
	}
	return nil
}

func workerCmd() *cobra.Command {
	return &cobra.Command{Use: "worker JOB", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var j job
			if err := json.Unmarshal([]byte(args[0]), &j); err != nil {
				return err
			}
			next := make(chan struct{})
			go func() {
				defer close(next)
				for lines := bufio.NewScanner(cmd.InOrStdin()); lines.Scan(); {
					next <- struct{}{}
				}
			}()
			s := steps{next, json.NewEncoder(cmd.OutOrStdout())}
			switch {
			case j.Puts != nil:
				return j.Puts.work(cmd.Context(), s)
			case j.Checked != nil:
				return j.Checked.work(cmd.Context(), s)
			}
			return fmt.Errorf("the job %s names no work", args[0])
		}}
}
