package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/tagma-db/tagma/internal/lab/netns"
)

// monitor is a Tagma node's --monitor.
type monitor struct {
	address string
	host    *netns.Host // on whose loopback interface it listens
}

const maxPageBytes = 64 << 20

func (m monitor) get(ctx context.Context, path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.address+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := (&http.Transport{DialContext: m.host.Dial, DisableKeepAlives: true}).RoundTrip(request)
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

var viewGauge = regexp.MustCompile(`(?m)^tagma_view(?:\{.*\})? (\S+)$`)

// views returns the sum of the view numbers of the node's groups.
func (m monitor) views(ctx context.Context) (sum float64, _ error) {
	page, err := m.get(ctx, "/metrics")
	gauges := viewGauge.FindAllSubmatch(page, -1)
	if err == nil && len(gauges) == 0 && !bytes.Contains(page, []byte("\ntagma_hosted_groups 0\n")) {
		err = fmt.Errorf("the node at %s does not report tagma_view", m.address)
	}
	for _, gauge := range gauges {
		view, failure := strconv.ParseFloat(string(gauge[1]), 64)
		sum, err = sum+view, errors.Join(err, failure)
	}
	return sum, err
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
			err = fmt.Errorf("the node at %s has executed %d of %d slots", m.address, state.Executed, slot)
		}
		return err
	})
	return state.Executed, err
}

// profile returns each Tagma node's CPU profile of the coming duration. If -profile asks for that,
// it also saves them under the name of a row.
func (s *system) profile(ctx context.Context, o options, duration time.Duration, row string) ([][]byte, error) {
	profiles := make([][]byte, len(s.monitors))
	return profiles, parallel(len(s.monitors), func(id int) (err error) {
		profiles[id], err = s.monitors[id].get(ctx, fmt.Sprintf("/debug/pprof/profile?seconds=%.0f", max(duration.Seconds(), 1)))
		if err != nil || !o.profile {
			return err
		}
		return saveProfile(o, row, id, profiles[id])
	})
}

func saveProfile(o options, row string, id int, data []byte) error {
	return os.WriteFile(o.outFile(fmt.Sprintf("%s-%d.pprof", row, id)), data, 0o644)
}

// saveCounters saves each node's metrics and its allocations so far, if -profile asks for that.
func (s *system) saveCounters(ctx context.Context, o options, name string) error {
	if !o.profile {
		return nil
	}
	return parallel(len(s.monitors), func(id int) error {
		for suffix, path := range map[string]string{"metrics": "/metrics", "allocs": "/debug/pprof/allocs"} {
			data, err := s.monitors[id].get(ctx, path)
			if err != nil {
				return err
			}
			if err := os.WriteFile(o.outFile(fmt.Sprintf("%s-%d.%s", name, id, suffix)), data, 0o644); err != nil {
				return err
			}
		}
		return nil
	})
}

// outFile returns a path in -out for a name that begins with that of a row.
func (o options) outFile(name string) string {
	return filepath.Join(o.out, strings.NewReplacer("/", "-", " ", "-").Replace(name))
}

// startProfile profiles each Tagma node until stop is called, if -profile asks for that. A node
// needs the duration in advance, so stop merges and saves profiles of 2 s each, with short gaps between them.
func (s *system) startProfile(ctx context.Context, o options, row string) (stop func() error) {
	if !o.profile || len(s.monitors) == 0 {
		return func() error { return nil }
	}
	pieces := make([][]*profile.Profile, len(s.monitors))
	stopSampling := repeat(ctx, 0, func() error {
		return parallel(len(s.monitors), func(id int) error {
			data, err := s.monitors[id].get(ctx, "/debug/pprof/profile?seconds=2")
			if err != nil {
				return err
			}
			piece, err := profile.ParseData(data)
			pieces[id] = append(pieces[id], piece)
			return err
		})
	})
	return func() error {
		if err := stopSampling(); err != nil {
			return err
		}
		return parallel(len(pieces), func(id int) error {
			merged, err := profile.Merge(pieces[id])
			if err != nil {
				return err
			}
			var data bytes.Buffer
			if err := merged.Write(&data); err != nil {
				return err
			}
			return saveProfile(o, row, id, data.Bytes())
		})
	}
}
