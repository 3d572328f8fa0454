// Package dynamomodel has tests that compare the model in AWS's SDK for DynamoDB and its Streams with what a gateway
// serves. After an upgrade of the SDK, they name each new parameter and enum value that a gateway would ignore or
// mistake for a typo.
package dynamomodel
