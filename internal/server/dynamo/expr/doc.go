// Package expr parses and evaluates DynamoDB's expressions: conditions, updates and projections. The legacy
// parameters, such as Expected and AttributeUpdates, become the same syntax trees.
//
// An [Env] has the placeholders of one request, and parses its expressions. Evaluation never changes an item.
//
// An expression has at most 4 KiB and 300 operators, an update computes at most one item's worth of values, and
// [Condition.Evaluate] counts what it reads, so the work for one item is bounded whatever the request.
package expr
