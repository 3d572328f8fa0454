package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/service"
)

func (a *app) callCmd(s *service.Service) *cobra.Command {
	methods, queries, _ := s.Names()
	all := slices.Concat(methods, queries)
	cmd := &cobra.Command{
		Use:   "call METHOD [JSON]",
		Short: "Call a method or a query of the service",
		Long: `Call sends a request, which is given as JSON, and prints the result as JSON. A request that
is left out has only zero values. If the service answers with an error, the exit code is 1.
A time.Duration is a number of nanoseconds. If a request does not fit, the error shows its form.

Methods: ` + nameList(methods) + `
Queries: ` + nameList(queries),
		Example:   "  tagma call METHOD '{\"field\": \"value\"}' --dir shop",
		Args:      args(1, 2, "a method and an optional request"),
		ValidArgs: all,
		RunE: func(cmd *cobra.Command, given []string) error {
			if !slices.Contains(all, given[0]) {
				return usage("choose one of: "+nameList(all), "unknown method %q", given[0])
			}
			request := []byte(strings.Join(given[1:], ""))
			if len(request) > 0 && !json.Valid(request) {
				return usage(`write it like '{"field": "value"}', in single quotes`, "the request is not JSON")
			}
			return a.withService(cmd.Context(), s, func(c *client.Client) error {
				result, err := a.call(cmd, s, c, given[0], request)
				if err != nil {
					return err
				}
				return writeJSON(a.out, json.RawMessage(result))
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

// withService is withAnyMachine that refuses a cluster whose nodes report another machine.
func (a *app) withService(ctx context.Context, s *service.Service, f func(*client.Client) error) error {
	return a.withAnyMachine(func(c *client.Client) error {
		if id := a.clusterMachine(ctx, c); id.Kind != "" && id.Name != s.MachineName() {
			return advice.Refuse("name its cluster with --dir", "this program calls the service %q, and the cluster runs %s", s.MachineName(), id.Describe())
		}
		return f(c)
	})
}

// call enters the call in the command's record as a whole, because one that the service refuses is ordered but changes nothing.
func (a *app) call(cmd *cobra.Command, s *service.Service, c *client.Client, name string, request []byte) ([]byte, error) {
	ctx, cancel := sshagent.WithTimeout(outcome.Unrecorded(cmd.Context()), a.timeout)
	defer cancel()
	if _, queries, _ := s.Names(); slices.Contains(queries, name) {
		result, err := s.CallJSON(ctx, c, name, request)
		return result, explainService(err)
	}
	claim := outcome.Begin(cmd.Context())
	result, err := s.CallJSON(ctx, c, name, request)
	err = explainService(err)
	claim.End(outcome.EffectOf(err))
	return result, err
}

// explainService gives the service's own errors their outcome.
func explainService(err error) error {
	if _, own := errors.AsType[service.Error](err); !own || errors.As(err, new(*advice.Error)) {
		return err
	}
	next := ""
	if err == service.ErrUnknownMethod || err == service.ErrMalformed { // not wrapped, so this release accepts the request
		next = "see `tagma upgrade` for whether this program's version is in force"
	}
	return advice.Wrap(err, next, "%v", err)
}

func (a *app) followCmd(s *service.Service) *cobra.Command {
	_, _, topics := s.Names()
	var from uint64
	var progress bool
	cmd := &cobra.Command{
		Use:   "follow TOPIC",
		Short: "Print the events of a topic until Ctrl-C",
		Long: `Follow prints each event once and in order, as a line of JSON with its position and its value.
To resume, give --from the last position plus 1. If the topic may be silent for longer than
events are kept, add --progress, and store those positions too.

Topics: ` + nameList(topics),
		Example:   "  tagma follow TOPIC --from 1 --dir shop",
		Args:      args(1, 1, "a topic"),
		ValidArgs: topics,
		RunE: func(cmd *cobra.Command, given []string) error {
			if !slices.Contains(topics, given[0]) {
				return usage("choose one of: "+nameList(topics), "unknown topic %q", given[0])
			}
			return a.withService(cmd.Context(), s, func(c *client.Client) error {
				ctx := outcome.Unrecorded(cmd.Context())
				for event, err := range s.FollowJSON(ctx, c, given[0], from) {
					if err == nil && (progress || !event.Progress) {
						err = writeJSON(a.out, event)
					}
					if lost, ok := errors.AsType[*client.EventsLostError](err); ok {
						return advice.Wrap(err, fmt.Sprintf("read the state again, or accept the gap with --from %d", lost.Next),
							"events before position %d have expired, or a restore has replaced them", lost.Next)
					} else if err != nil && ctx.Err() == nil {
						return explainService(err)
					}
				}
				return nil // Ctrl-C is how it ends
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().Uint64Var(&from, "from", 0, "start at this `position` (0: the next event)")
	cmd.Flags().BoolVar(&progress, "progress", false, `also print positions up to which the topic has no event, marked "progress"`)
	return cmd
}

func nameList(names []string) string { return cmp.Or(strings.Join(names, ", "), "none") }
