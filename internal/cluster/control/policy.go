package control

import "github.com/tagma-db/tagma/internal/base/codec"

// GetPolicy asks any group for the number of its policy, which is the Version of the Result.
// Unlike GetProgress, it can pass through a coordinator.
type GetPolicy struct{}

// Tag implements Op.
func (*GetPolicy) Tag() uint8 { return 70 }

// Code implements codec.Value.
func (*GetPolicy) Code(*codec.Coder) {}
