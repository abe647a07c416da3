package gateway

import (
	"github.com/rhumb-lb/rhumb/regions/internal/forwarding"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// bodyLimiter is a Forwarder with its own limits for request bodies.
type bodyLimiter interface{ BodyLimits() client.Limits }

// loader is a Forwarder that may not know all its models yet.
type loader interface{ Loading() bool }

var (
	_ namer       = forwarding.Optional(nil)
	_ ollamaPods  = forwarding.Optional(nil)
	_ bodyLimiter = forwarding.Optional(nil)
	_ describer   = forwarding.Optional(nil)
	_ loader      = forwarding.Optional(nil)
	_ recoverer   = forwarding.Optional(nil)
	_ relayer     = forwarding.Optional(nil)
)
