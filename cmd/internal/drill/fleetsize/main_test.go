package fleetsize

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // as in rhumb drill run: simulations allocate heavily
	m.Run()
}
