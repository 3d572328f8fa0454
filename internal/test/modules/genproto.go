//go:build tools

package modules

// Pebble's dependencies require a version of genproto from before googleapis/api and
// googleapis/rpc became modules. With it, `go mod tidy` in a module that uses Tagma finds those
// packages twice. This import keeps a later version in go.mod, and is never compiled.
import _ "google.golang.org/genproto/protobuf/field_mask"
