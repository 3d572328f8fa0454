// Package dynamoitems translates between the rows of a DynamoDB table and its items, for the commands and the console.
//
// A [Selection] turns the key that a user gives into rows, and shows those as items.
//
// For `tagma load`, the package is a format of package records, which decompresses and decodes a file, paces the writes,
// keeps those of one item in order, and says where an interrupted load can resume. A record's key is the item's row.
// Its value is the stored item, or nil if the record deletes it.
//
// [Parser] reads one file, and [Export] the files that the manifests of an export to S3 list. Both check each item against
// the table's schema, so that a first pass can find every fault before anything is written. [Writer] then takes the path
// of a gateway's writes, so indexes and streams follow. The table keeps the times of its exports (order.go).
//
// The formats are those of "DynamoDB table export output format" in AWS's developer guide, and of the API's Scan.
package dynamoitems
