package wan

import (
	"os"
	"strconv"
	"testing"

	"go.uber.org/goleak"
)

// lineage is an environment variable with the ID of this process, which all its descendants inherit.
const lineage = "RHUMB_TEST_ANCESTOR"

func TestMain(m *testing.M) {
	if err := os.Setenv(lineage, strconv.Itoa(os.Getpid())); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}
