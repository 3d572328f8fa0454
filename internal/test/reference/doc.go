// Package reference keeps the generated pages of the manual equal to the code. Only tests may
// import it.
//
// A test builds a page's text and passes it to [Check]. `make docs` runs those tests with
// -update-reference, which rewrites the pages instead. It finds them by their names, which begin
// with TestReference, in the packages that the Makefile lists.
//
// Its one rule: a page takes each name, number and description from the definition that the product
// uses, so that the page cannot go stale.
package reference
