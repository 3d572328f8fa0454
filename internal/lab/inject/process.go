package inject

import (
	"errors"

	"github.com/tagma-db/tagma/internal/lab/launch"
)

// Pause stops a process until [Resume].
func Pause(p *launch.Process) error { return p.Cmd.Process.Signal(signalPause) }

// Resume lets a paused process go on.
func Resume(p *launch.Process) error { return p.Cmd.Process.Signal(signalResume) }

// WhilePaused stops a process until meanwhile returns.
func WhilePaused(p *launch.Process, meanwhile func() error) error {
	if err := Pause(p); err != nil {
		return err
	}
	return errors.Join(meanwhile(), Resume(p))
}
