package tritontest

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

func (p *process) metadata(name, version string) (string, *executor.Error) {
	e, err := p.core.Lookup(name, version)
	if err != nil {
		return "", err
	}
	list := func(all []executor.Tensor) string {
		var rows []string
		for _, t := range all {
			rows = append(rows, fmt.Sprintf(`{"name":"%s","datatype":"%s","shape":[%d]}`, t.Name, t.Datatype, t.Shape))
		}
		return strings.Join(rows, ",")
	}
	m := e.Model()
	b := appendJSON([]byte(`{"name":`), name)
	b = fmt.Appendf(b, `,"versions":["%d"],"platform":"%s","inputs":[%s],"outputs":[%s]}`,
		m.Version, m.Platform(), list(m.Inputs()), list(m.Outputs()))
	return string(b), nil
}

// config returns the simulated subset of a model's configuration as JSON.
func (p *process) config(name, version string) (string, *executor.Error) {
	e, err := p.core.Lookup(name, version)
	if err != nil {
		return "", err
	}
	list := func(all []executor.Tensor) string {
		var rows []string
		for _, t := range all {
			datatype := t.Datatype
			if datatype == "BYTES" {
				datatype = "STRING"
			}
			rows = append(rows, fmt.Sprintf(`{"name":"%s","data_type":"TYPE_%s","dims":[%d],"optional":%t}`, t.Name, datatype, t.Shape, t.Optional))
		}
		return strings.Join(rows, ",")
	}
	m := e.Model()
	b := appendJSON([]byte(`{"name":`), name)
	b = fmt.Appendf(b, `,"platform":"%s","backend":"%s","version_policy":{"latest":{"num_versions":1}},"max_batch_size":0,"input":[%s],"output":[%s]`,
		map[executor.Flavour]string{TRTLLM: "ensemble"}[m.Flavour], map[executor.Flavour]string{VLLM: "vllm"}[m.Flavour], list(m.Inputs()), list(m.Outputs()))
	if m.QueueLimit > 0 || m.QueueTimeout > 0 {
		b = fmt.Appendf(b, `,"dynamic_batching":{"default_queue_policy":{"timeout_action":"REJECT","default_timeout_microseconds":%d,`+
			`"allow_timeout_override":true,"max_queue_size":%d}}`, m.QueueTimeout.Microseconds(), m.QueueLimit)
	}
	if m.Checkpoint != "" || m.Flavour == executor.VLLM {
		b = append(appendJSON(append(b, `,"parameters":{"model":{"string_value":`...), cmp.Or(m.Checkpoint, m.Name)), "}}"...)
	}
	return string(fmt.Appendf(b, `,"model_transaction_policy":{"decoupled":%t}}`, !m.Coupled)), nil
}
