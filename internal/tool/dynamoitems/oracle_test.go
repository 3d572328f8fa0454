package dynamoitems

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"regexp"
	"slices"
	"strings"
)

// An oracle says what a file has, or returns nil if its syntax or a count shows damage. The oracles
// share no code with the parsers: they hold the whole file, and each knows one format.
type oracle func(text string) contents

// contents has the value of each key. For an item, those are its JSON and the text of its attribute "id".
type contents map[string]string

const deleted = "deleted"

// addUnique reports whether a key is usable, and has no other value.
func (c contents) addUnique(key, value string) bool {
	old, found := c[key]
	c[key] = value
	return key != "" && (!found || old == value)
}

// decodeAll reads a sequence of objects, or of arrays of them.
func decodeAll[T any](text string) (all []T, ok bool) {
	for d := json.NewDecoder(strings.NewReader(text)); ; {
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return all, err == io.EOF
		}
		if raw[0] != '[' {
			raw = json.RawMessage("[" + string(raw) + "]")
		}
		var some []T
		if json.Unmarshal(raw, &some) != nil {
			return nil, false
		}
		all = append(all, some...)
	}
}

// canonical sorts the names of a JSON object, and removes its white space.
func canonical(object []byte) string {
	var fields map[string]json.RawMessage
	if json.Unmarshal(object, &fields) != nil {
		return "not an object: " + string(object)
	}
	return marshal(fields)
}

func marshal[T any](value T) string {
	text, _ := json.Marshal(value) // all values of the tests have JSON
	return string(text)
}

func pairsOracle(inBase64 bool) oracle {
	return func(text string) contents {
		pairs, ok := decodeAll[struct{ Key, Value *string }](text)
		if !ok {
			return nil
		}
		c := contents{}
		for _, p := range pairs {
			if p.Key == nil || p.Value == nil {
				return nil
			}
			c[*p.Key] = *p.Value
			if inBase64 {
				value, err := base64.StdEncoding.DecodeString(*p.Value)
				if err != nil {
					return nil
				}
				c[*p.Key] = string(value)
			}
		}
		return c
	}
}

func objectsOracle(text string) contents {
	objects, ok := decodeAll[json.RawMessage](text)
	c := contents{}
	for _, object := range objects {
		var fields struct{ ID string }
		ok = ok && json.Unmarshal(object, &fields) == nil && c.addUnique(fields.ID, canonical(object))
	}
	return c.unless(!ok)
}

func (c contents) unless(damaged bool) contents {
	if damaged {
		return nil
	}
	return c
}

func etcdctlOracle(text string) contents {
	pages, ok := decodeAll[struct {
		Kvs   []struct{ Key, Value []byte }
		Count *int
		More  bool
	}](text)
	c, following, hasValue := contents{}, 0, false
	for i, page := range slices.Backward(pages) {
		if !page.More {
			following = 0
		}
		following += len(page.Kvs)
		ok = ok && (page.Count == nil || *page.Count == following) && (!page.More || i < len(pages)-1)
	}
	for _, page := range pages {
		for _, pair := range page.Kvs {
			c[string(pair.Key)] = string(pair.Value)
			ok, hasValue = ok && pair.Key != nil, hasValue || pair.Value != nil
		}
	}
	return c.unless(!ok || len(c) > 0 && !hasValue)
}

func idOf(item []byte) string {
	var fields struct{ ID struct{ S string } }
	if json.Unmarshal(item, &fields) != nil {
		return ""
	}
	return fields.ID.S
}

func itemsOracle(text string) contents {
	objects, ok := decodeAll[struct {
		Item, Keys, NewImage, LastEvaluatedKey json.RawMessage
		Items                                  []json.RawMessage
		Count                                  *int
	}](text)
	c := contents{}
	for i, o := range objects {
		switch {
		case o.NewImage != nil:
			c[idOf(o.Keys)] = canonical(o.NewImage)
		case o.Keys != nil:
			c[idOf(o.Keys)] = deleted
		case o.Item != nil:
			o.Items = append(o.Items, o.Item)
		}
		for _, item := range o.Items {
			ok = ok && c.addUnique(idOf(item), canonical(item))
		}
		ok = ok && (o.Count == nil || *o.Count == len(o.Items)) && (o.LastEvaluatedKey == nil || i < len(objects)-1)
	}
	return c.unless(!ok)
}

var csvCell = regexp.MustCompile(`\A(?:"((?:[^"]|"")*)"|([^",\n]*))(,|\n|\z)`)

// csvRows reads RFC 4180, and leaves out the rows without any text.
func csvRows(text string) (rows [][]string, ok bool) {
	for row := []string(nil); text != "" || row != nil; {
		cell := csvCell.FindStringSubmatch(text)
		if cell == nil {
			return nil, false
		}
		text, row = text[len(cell[0]):], append(row, strings.ReplaceAll(cell[1], `""`, `"`)+cell[2])
		if cell[3] == "," {
			continue
		}
		if strings.Join(row, "") != "" {
			rows = append(rows, row)
		}
		row = nil
	}
	return rows, true
}

// csvOracle takes the value from a column or, without its name, from the whole row. Without a key's name, there is no header.
func csvOracle(keyName, valueName string) oracle {
	return func(text string) contents {
		rows, ok := csvRows(text)
		header, key, value := make([]string, 2), 0, 1
		if keyName != "" && len(rows) > 0 {
			header, rows = rows[0], rows[1:]
			key, value = slices.Index(header, keyName), slices.Index(header, valueName)
		}
		if !ok || key < 0 || value < 0 && valueName != "" {
			return nil
		}
		c := contents{}
		for _, row := range rows {
			if len(row) > len(header) && strings.Join(row[len(header):], "") == "" { // spreadsheets pad their rows
				row = row[:len(header)]
			}
			if len(row) != len(header) || slices.Equal(row, header) {
				return nil
			}
			fields := map[string]string{}
			for i, name := range header {
				fields[name] = row[i]
			}
			switch {
			case keyName == "" || keyName == "key":
				c[row[key]] = row[value]
			case valueName != "":
				ok = ok && c.addUnique(row[key], row[value])
			default:
				ok = ok && c.addUnique(row[key], marshal(fields))
			}
		}
		return c.unless(!ok)
	}
}
