// Package awscases is a table of AWS's files and variables, with what v0.4 and v0.5 make of each,
// and the mock of the services that they name.
//
// Package node/s3 gives the table to this build, and package compat to the programs of the releases.
// This build must do what v0.5 does, and where that fails, what v0.4 does.
//
// Every endpoint of a case is the mock, also if a release misreads the case. So a case that removes
// AWS_ENDPOINT_URL_S3 has no region, with which a program would turn to AWS.
package awscases
