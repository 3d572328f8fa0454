package testbed

import (
	"context"
	"errors"
	"fmt"
)

// Violation is something that must never happen. The cluster's folder is kept.
type Violation struct {
	What string
	Dir  string
}

func (v *Violation) Error() string { return v.What + "; all of it is in " + v.Dir }

// IsViolation reports whether an error says that the cluster broke a guarantee.
func IsViolation(err error) bool {
	_, is := errors.AsType[*Violation](err)
	return is
}

// Require returns a violation unless a property holds.
func (c *Cluster) Require(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return &Violation{fmt.Sprintf(format, args...), c.Dir}
}

// Blame turns the error of a test in which no call should fail into a violation.
func (c *Cluster) Blame(ctx context.Context, err error) error {
	if err == nil || IsViolation(err) || ctx.Err() != nil {
		return err
	}
	return c.Require(false, "%v", errors.Join(err, c.Running()))
}
