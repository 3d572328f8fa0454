package expr

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// step is the name of a map's element or, if that is empty, the index of a list's.
type step struct {
	name  string
	index int
}

// in returns the element of v that the step names, or nil.
func (s step) in(v attr.Value) attr.Value {
	if m, ok := v.(attr.Map); ok && s.name != "" {
		return m[s.name]
	} else if list, ok := v.(attr.List); ok && s.name == "" && s.index < len(list) {
		return list[s.index]
	}
	return nil
}

// path leads from an item to a value. It begins with a name.
type path []step

func (p path) in(item attr.Map) (v attr.Value) {
	v = item
	for _, s := range p {
		v = s.in(v)
	}
	return v
}

func (p path) String() string {
	var texts []string
	for _, s := range p {
		if s.name != "" {
			texts = append(texts, s.name)
		} else {
			texts = append(texts, fmt.Sprintf("[%d]", s.index))
		}
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

// pathTree is a set of paths, of which none leads through the end of another.
type pathTree struct {
	first    path               // the first that was added through this node
	children map[step]*pathTree // all names or all indexes; none where a path ends
	action   *action            // of an update, where its path ends
}

// add returns the node at which a new path ends, or the reason why the tree cannot have it.
func (t *pathTree) add(p path) (end *pathTree, fault string) {
	const format = "Two document paths %s with each other; must remove or rewrite one of these paths; path one: %v, path two: %v"
	for depth, s := range p {
		if t.children == nil {
			t.children = map[step]*pathTree{}
		} else if t.isList(depth) != (s.name == "") {
			return nil, fmt.Sprintf(format, "conflict", t.first, p)
		}
		child := t.children[s]
		if child == nil {
			child = &pathTree{first: p}
			t.children[s] = child
		} else if child.children == nil || depth == len(p)-1 {
			return nil, fmt.Sprintf(format, "overlap", child.first, p)
		}
		t = child
	}
	return t, ""
}

// isList reports whether the children of a node at some depth are indexes.
func (t *pathTree) isList(depth int) bool { return depth > 0 && t.first[depth].name == "" }

// steps returns those to the children, with indexes in ascending order.
func (t *pathTree) steps() []step {
	return slices.SortedFunc(maps.Keys(t.children), func(a, b step) int { return a.index - b.index })
}

// project returns the parts of v to which the paths lead, or nil if there are none.
func (t *pathTree) project(v attr.Value) attr.Value {
	if t.children == nil || v == nil {
		return v
	}
	if list, ok := v.(attr.List); ok {
		return t.projectList(list)
	}
	var parts attr.Map
	for s, child := range t.children {
		if part := child.project(s.in(v)); part != nil {
			if parts == nil {
				parts = attr.Map{}
			}
			parts[s.name] = part
		}
	}
	if parts == nil {
		return nil
	}
	return parts
}

// projectList keeps the order of the elements, and closes the gaps between them.
func (t *pathTree) projectList(list attr.List) attr.Value {
	var parts attr.List
	for _, s := range t.steps() {
		if part := t.children[s].project(s.in(list)); part != nil {
			parts = append(parts, part)
		}
	}
	if parts == nil {
		return nil
	}
	return parts
}

// attributes returns the names with which the paths begin, in ascending order.
func (t *pathTree) attributes() (names []string) {
	for s := range t.children {
		names = append(names, s.name)
	}
	slices.Sort(names)
	return names
}

// Projection selects parts of an item. The nil Projection selects all.
type Projection struct{ paths pathTree }

func (p *parser) projection() *Projection {
	result := new(Projection)
	for more := true; more; more = p.accept(",") {
		if path := p.path(); p.fault != "" {
			continue // only the first fault is reported, and each may quote megabytes of names
		} else if _, fault := result.paths.add(path); fault != "" {
			p.refuse("%s", fault)
		}
	}
	return result
}

// Of returns the selected parts of an item. It is nil only if the item is.
func (p *Projection) Of(item attr.Map) attr.Map {
	if p == nil || item == nil {
		return item
	}
	if parts, ok := p.paths.project(item).(attr.Map); ok && p.paths.children != nil {
		return parts
	}
	return attr.Map{}
}

// Attributes returns the names of the item's own attributes that it selects from.
func (p *Projection) Attributes() []string {
	if p == nil {
		return nil
	}
	return p.paths.attributes()
}
