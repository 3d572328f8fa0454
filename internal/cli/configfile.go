package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
)

const (
	configFlag    = "config"
	configLine    = "config-line" // annotates a flag with the line that has set it
	maxConfigFile = 64 << 10      // bytes
)

func addConfigFlag(cmd *cobra.Command) {
	cmd.Flags().String(configFlag, "", "YAML `file` whose keys are flag names; flags and environment variables override it")
}

// fromConfigFile sets the flags that are still unset from the file named by --config.
func fromConfigFile(cmd *cobra.Command) error {
	flag := cmd.Flags().Lookup(configFlag)
	if flag == nil || flag.Value.String() == "" {
		return nil
	}
	path := flag.Value.String()
	text, err := input.ReadText(path, maxConfigFile)
	if err != nil {
		return usage("check the file given with --config", "cannot read the configuration: %v", err)
	}
	if err := applyConfig(cmd, text); err != nil {
		return usage(fmt.Sprintf("correct the file; see `%s --help`", cmd.CommandPath()), "%s: %v", path, err)
	}
	return nil
}

func applyConfig(cmd *cobra.Command, text []byte) error {
	entries, err := parseMapping(text)
	if err != nil {
		return err
	}
	known := slices.DeleteFunc(flagNames(cmd), func(name string) bool { return name == configFlag })
	seen := map[string]bool{}
	for entry := range slices.Chunk(entries, 2) {
		name, line := entry[0].Value, entry[0].Line
		if flag := cmd.Flags().Lookup(name); flag != nil {
			name = flag.Name // it may have been etcd's
		} else if instead := insteadOfEtcdFlag(name); instead != "" {
			return fmt.Errorf("line %d: unknown key %.64q is etcd's: %s", line, name, instead)
		}
		if !slices.Contains(known, name) {
			return fmt.Errorf("line %d: unknown key %.64q (known keys: %s)", line, name, strings.Join(known, ", "))
		}
		if seen[name] {
			return fmt.Errorf("line %d: duplicate key %q", line, name)
		}
		seen[name] = true
		if !cmd.Flags().Changed(name) {
			_ = cmd.Flags().SetAnnotation(name, configLine, []string{strconv.Itoa(line)}) // the flag exists
		}
		if err := setFromYAML(cmd.Flags(), name, entry[1]); err != nil {
			return fmt.Errorf("line %d: %s: %w", line, name, err)
		}
	}
	return nil
}

// configSources returns a clause with the file and line of each setting whose flag or
// value an error mentions, or "". Most values are checked only when they are used.
func configSources(cmd *cobra.Command, cause, next string) string {
	words := strings.FieldsFunc(advice.Join(cause, next), func(r rune) bool { return strings.ContainsRune(" \"',;()", r) })
	mentions := func(text string) bool { return slices.Contains(words, text) || slices.Contains(words, text+":") }
	var sources []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		named := slices.ContainsFunc(values, func(v string) bool { // a short value may be any word, or a part of one
			return len(v) > 4 && strings.Contains(cause, v) || strings.Contains(cause, strconv.Quote(v))
		})
		if line := f.Annotations[configLine]; line != nil && (named || mentions("--"+f.Name)) {
			sources = append(sources, fmt.Sprintf("line %s: %s", line[0], f.Name))
		}
	})
	if sources == nil || strings.HasPrefix(cause, cmd.Flag(configFlag).Value.String()+": ") {
		return ""
	}
	return fmt.Sprintf(" (set in %s: %s)", cmd.Flag(configFlag).Value, strings.Join(sources, ", "))
}

// parseMapping returns the alternating keys and values of the only non-empty YAML document.
func parseMapping(text []byte) (entries []*yaml.Node, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return entries, nil
		} else if err != nil {
			return nil, explainSyntax(text, err)
		}
		switch root := document.Content[0]; {
		case root.Tag == "!!null":
		case root.Kind != yaml.MappingNode:
			return nil, fmt.Errorf("line %d: expected `key: value`", root.Line)
		case entries != nil:
			return nil, fmt.Errorf("line %d: only one YAML document is allowed", root.Line)
		default:
			entries = root.Content
		}
	}
}

// explainSyntax adds to a parser's error the first line with a leftover of copying from
// a document. The parser names another line for those, or none.
func explainSyntax(text []byte, err error) error {
	for i, line := range strings.Split(string(text), "\n") {
		switch line, _, _ = strings.Cut(line, "#"); {
		case strings.HasPrefix(line, "```"):
			return fmt.Errorf("line %d is a Markdown fence: %w", i+1, err)
		case strings.Contains(line, "\u00a0"):
			return fmt.Errorf("line %d has a no-break space: %w", i+1, err)
		case strings.HasPrefix(line, "\t"):
			return fmt.Errorf("line %d is indented with a tab: %w", i+1, err)
		}
	}
	return err
}

// yamlBooleans are the spellings of YAML 1.1 that flags do not know.
var yamlBooleans = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

// setFromYAML passes scalars to a flag as they are written, so that a keyspace
// called 007 or no keeps its name.
func setFromYAML(flags *pflag.FlagSet, name string, value *yaml.Node) error {
	flag, values := flags.Lookup(name), []*yaml.Node{value}
	if _, repeatable := flag.Value.(pflag.SliceValue); repeatable && value.Kind == yaml.SequenceNode {
		values = value.Content
	}
	overridden := flag.Changed
	for _, v := range values {
		if v.Kind == yaml.AliasNode {
			v = v.Alias
		}
		switch {
		case v.Kind != yaml.ScalarNode:
			return errors.New("expected a single value")
		case v.Tag == "!!null":
			return errors.New("the value is missing")
		case !overridden:
			text := v.Value
			if flag.Value.Type() == "bool" {
				text = cmp.Or(yamlBooleans[strings.ToLower(text)], text)
			}
			if err := flags.Set(name, text); err != nil {
				return err
			}
		}
	}
	return nil
}
