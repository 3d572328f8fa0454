package main

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// toolSummary holds the figures of one summary of etcd's benchmark tool. An unknown latency is NaN.
type toolSummary struct{ rate, p50Millis, p99Millis float64 }

var (
	toolRate       = regexp.MustCompile(`Requests/sec:\s+(\S+)`)
	toolPercentile = regexp.MustCompile(`(\S+)% in (\S+) secs`)
)

// parseToolOutput returns the summaries in the tool's standard output, of which there must be want.
// The tool exits with status 0 when requests fail, so only this output shows their errors.
func parseToolOutput(output string, want int) ([]toolSummary, error) {
	if _, rest, failed := strings.Cut(output, "Error distribution:\n"); failed {
		failures, _, _ := strings.Cut(rest, "\n\n")
		return nil, fmt.Errorf("the benchmark tool reports errors:\n%s", failures)
	}
	sections := strings.Split(output, "\nSummary:\n")[1:]
	if len(sections) != want {
		return nil, fmt.Errorf("the benchmark tool printed %d summaries instead of %d:\n%s", len(sections), want, output)
	}
	var summaries []toolSummary
	for _, section := range sections {
		s, err := parseToolSummary(section)
		if err != nil {
			return nil, err
		}
		summaries = append(summaries, s)
	}
	return summaries, nil
}

func parseToolSummary(text string) (s toolSummary, err error) {
	rate := toolRate.FindStringSubmatch(text)
	if rate == nil || !strings.Contains(text, "Latency distribution:") {
		return s, fmt.Errorf("a summary of the benchmark tool lacks its rate or latencies:\n%s", text)
	}
	if s.rate, err = strconv.ParseFloat(rate[1], 64); err != nil {
		return s, err
	}
	if s.p50Millis, err = parsePercentileMillis(text, 50); err != nil {
		return s, err
	}
	s.p99Millis, err = parsePercentileMillis(text, 99)
	return s, err
}

// parsePercentileMillis finds one percentile in the ascending list of a summary. The tool omits
// the low ones that are zero, and the high ones for which it has too few samples.
func parsePercentileMillis(text string, want float64) (float64, error) {
	for _, line := range toolPercentile.FindAllStringSubmatch(text, -1) {
		percentile, err := strconv.ParseFloat(line[1], 64)
		if err != nil || percentile > want {
			return 0, err
		}
		if percentile == want {
			seconds, err := strconv.ParseFloat(line[2], 64)
			return 1000 * seconds, err
		}
	}
	return math.NaN(), nil
}
