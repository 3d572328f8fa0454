package reference

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"reflect"
	"strings"
)

// entry is a row of a table that a declaration has for each of its constants or fields.
type entry struct {
	Identifier string // in the source
	Name       string // that users see
	Doc        string // its comment, as sentences on one line
}

// Summary leaves out what the comment adds after a semicolon for programmers.
func (e entry) Summary() string {
	summary, _, _ := strings.Cut(e.Doc, ";")
	return sentence(summary)
}

// sentences joins the lines of comments, and begins and ends them as a sentence. A comment that begins
// with the identifier, as Go's do, begins with "It" instead.
func sentences(identifier string, comments ...*ast.CommentGroup) (string, error) {
	var words []string
	for _, c := range comments {
		words = append(words, strings.Fields(c.Text())...)
	}
	if len(words) == 0 {
		return "", fmt.Errorf("%s needs a comment, which the reference shows", identifier)
	}
	if words[0] == identifier {
		words[0] = "It"
	}
	return sentence(strings.Join(words, " ")), nil
}

func capital(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

func sentence(text string) string { return capital(strings.TrimSuffix(text, ".")) + "." }

// describe returns a constant's value and its comment.
func (s *source) describe(name string) (entry, error) {
	d, err := s.find(name)
	if err != nil {
		return entry{}, err
	}
	c, ok := d.object.(*types.Const)
	if !ok {
		return entry{}, fmt.Errorf("%s is no constant", name)
	}
	spec, group := d.own().(*ast.ValueSpec), d.node.(*ast.GenDecl)
	doc := spec.Doc
	if !group.Lparen.IsValid() {
		doc = group.Doc
	}
	e := entry{Identifier: c.Name(), Name: c.Val().String()}
	if c.Val().Kind() == constant.String {
		e.Name = constant.StringVal(c.Val())
	}
	e.Doc, err = sentences(c.Name(), doc, spec.Comment)
	return e, err
}

// constants describes all constants of the group that declares one.
func (s *source) constants(member string) ([]entry, error) { return s.enum(member, "") }

// enum is constants for a group that counts from 0, and whose names are the elements of an array.
// It leaves out the constants beyond the array's end.
func (s *source) enum(member, array string) (entries []entry, _ error) {
	d, err := s.find(member)
	if err != nil {
		return nil, err
	}
	group, ok := d.node.(*ast.GenDecl)
	if !ok {
		return nil, fmt.Errorf("%s is no constant", member)
	}
	specs, names := group.Specs, []string(nil)
	if array != "" {
		if names, err = s.elements(array); err != nil {
			return nil, err
		}
		specs = specs[:min(len(specs), len(names))]
	}
	for i, spec := range specs {
		e, err := s.describe(d.in.types.Path() + "." + spec.(*ast.ValueSpec).Names[0].Name)
		if err != nil {
			return nil, err
		}
		if names != nil {
			e.Name = names[i]
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// elements returns the strings of an array literal without keys.
func (s *source) elements(array string) (all []string, _ error) {
	d, err := s.find(array)
	if err != nil {
		return nil, err
	}
	for node := range ast.Preorder(d.own()) {
		if literal, ok := node.(*ast.CompositeLit); ok {
			for _, element := range literal.Elts {
				value := s.evaluate(d, element)
				if value == nil || value.Kind() != constant.String {
					return nil, fmt.Errorf("%s has an element that is no constant string", array)
				}
				all = append(all, constant.StringVal(value))
			}
			return all, nil
		}
	}
	return nil, fmt.Errorf("%s is no array literal", array)
}

// fields describes the fields of a struct that have a name in JSON.
func (s *source) fields(name string) (entries []entry, _ error) {
	d, err := s.find(name)
	if err != nil {
		return nil, err
	}
	for node := range ast.Preorder(d.own()) {
		field, ok := node.(*ast.Field)
		if !ok || field.Tag == nil {
			continue
		}
		e := entry{Identifier: field.Names[0].Name}
		e.Name, _, _ = strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
		if e.Name == "-" {
			continue
		}
		if e.Doc, err = sentences(e.Identifier, field.Doc, field.Comment); err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil, fmt.Errorf("%s has no JSON fields", name)
	}
	return entries, nil
}

// section returns what a package's comment has under a heading. Its paragraphs and lists are valid Markdown.
func (s *source) section(dir, heading string) (string, error) {
	p, err := s.load(dir)
	if err != nil {
		return "", err
	}
	for _, file := range p.files {
		if _, rest, found := strings.Cut(file.Doc.Text(), "\n# "+heading+"\n"); found {
			text, _, _ := strings.Cut(rest, "\n# ")
			return strings.Trim(text, "\n"), nil
		}
	}
	return "", fmt.Errorf("the comment of %s has no heading %q", dir, heading)
}
