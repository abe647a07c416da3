// A separate module keeps the SDK's dependencies out of Rhumb.
module github.com/rhumb-lb/rhumb/simulations/internal/suites/clients/openaigo

go 1.26.0

require (
	github.com/openai/openai-go/v3 v3.111.0
	go.uber.org/goleak v1.3.0
)

require (
	github.com/coder/websocket v1.8.15 // indirect
	github.com/tidwall/gjson v1.20.6 // indirect
	github.com/tidwall/match v1.1.1 // indirect
	github.com/tidwall/pretty v1.3.0 // indirect
	github.com/tidwall/sjson v1.2.5 // indirect
)
