package dynamoitems

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/records"
)

// A request of BatchWriteItem and a model of NoSQL Workbench name their tables, and are small enough to be decoded whole.

// write is a record in JSON. It has an item to put, or else a key to delete.
type write struct{ item, key json.RawMessage }

func (w write) record(table *schema.Table) (pair records.Pair, err error) {
	switch {
	case (w.item == nil) == (w.key == nil):
		return pair, errors.New(`a request needs either "PutRequest" with "Item", or "DeleteRequest" with "Key"`)
	case w.item == nil:
		return change(table, w.key, nil)
	}
	pair, err = put(table, w.item)
	pair.Unique = true
	return pair, err
}

type writeRequest struct {
	PutRequest    struct{ Item json.RawMessage }
	DeleteRequest struct{ Key json.RawMessage }
}

type modelTable struct {
	TableName   string
	TableData   []json.RawMessage
	TableFacets []struct{ TableData []json.RawMessage }
}

// maxCommas bounds the elements of a request or a model, each of which takes about 200 bytes when it is decoded.
const maxCommas = 1 << 19

var errTooManyElements = fmt.Errorf("the object has over %d fields and list elements: split it, or write one item on each line", maxCommas)

// tablesOf returns the writes of a request or a model by table, and nothing for any other object.
func tablesOf(o *object) (map[string][]write, error) {
	text, decode := o.get("DataModel").value, tablesOfModel
	if text == nil || o.get("ModelName").value == nil {
		text, decode = requestOf(o), tablesOfRequest
	}
	if bytes.Count(text, []byte(",")) > maxCommas {
		return nil, errTooManyElements
	}
	return decode(text), nil
}

func requestOf(o *object) []byte {
	request := o.get("RequestItems").value
	if request == nil && len(o.fields) > 0 && bytes.HasPrefix(o.fields[0].value, []byte("[")) {
		request = o.text()
	}
	return request
}

func tablesOfRequest(request []byte) map[string][]write {
	var requests map[string][]writeRequest
	if json.Unmarshal(request, &requests) != nil {
		return nil
	}
	tables := map[string][]write{}
	for name, list := range requests {
		tables[name] = nil
		for _, r := range list {
			tables[name] = append(tables[name], write{item: r.PutRequest.Item, key: r.DeleteRequest.Key})
		}
	}
	return tables
}

func tablesOfModel(text []byte) map[string][]write {
	var model []modelTable
	if json.Unmarshal(text, &model) != nil {
		return nil
	}
	tables := map[string][]write{}
	for _, t := range model {
		items := t.TableData
		for _, facet := range t.TableFacets {
			items = append(items, facet.TableData...)
		}
		writes := tables[t.TableName]
		for _, item := range items {
			writes = append(writes, write{item: item})
		}
		tables[t.TableName] = writes
	}
	return tables
}

// writesTo returns those for the table with a name. Names are compared even if there is only one, because a file can be a
// sequence of requests for different tables.
func writesTo(name string, tables map[string][]write) ([]write, error) {
	writes, found := tables[name]
	if !found {
		names := strings.Join(slices.Sorted(maps.Keys(tables)), ", ")
		return nil, fmt.Errorf("the object has items for %.200q, and none for table %q: change --table, or the name in the file", names, name)
	}
	return writes, nil
}
