package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// monitor is the address of a Tagma node's --monitor.
type monitor string

const maxPageBytes = 64 << 20

func (m monitor) get(ctx context.Context, path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+string(m)+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", request.URL, response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxPageBytes))
}

func (m monitor) ready(ctx context.Context) error {
	_, err := m.get(ctx, "/readyz")
	return err
}

// awaitSlot waits until the node has executed a slot, and returns the last one that it has executed.
func (m monitor) awaitSlot(ctx context.Context, slot uint64) (uint64, error) {
	var state struct{ Executed uint64 }
	err := await(ctx, func(ctx context.Context) error {
		page, err := m.get(ctx, "/debug/state")
		if err == nil {
			err = json.Unmarshal(page, &state)
		}
		if err == nil && state.Executed < slot {
			err = fmt.Errorf("the node at %s has executed %d of %d slots", m, state.Executed, slot)
		}
		return err
	})
	return state.Executed, err
}

// profile returns each Tagma node's CPU profile of the coming duration. If -profile asks for that,
// it also saves them under the name of a row.
func (s *system) profile(ctx context.Context, o options, duration time.Duration, row string) ([][]byte, error) {
	profiles, name := make([][]byte, len(s.monitors)), strings.NewReplacer("/", "-", " ", "-").Replace(row)
	return profiles, parallel(len(s.monitors), func(id int) (err error) {
		profiles[id], err = s.monitors[id].get(ctx, fmt.Sprintf("/debug/pprof/profile?seconds=%.0f", max(duration.Seconds(), 1)))
		if err != nil || !o.profile {
			return err
		}
		return os.WriteFile(filepath.Join(o.out, fmt.Sprintf("%s-%d.pprof", name, id)), profiles[id], 0o644)
	})
}
