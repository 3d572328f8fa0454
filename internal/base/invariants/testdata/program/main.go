// Program prints the switch before and after Enable.
package main

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/invariants"
)

func main() {
	fmt.Println(invariants.Enabled())
	invariants.Enable()
	fmt.Println(invariants.Enabled())
}
