package resume_test

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

func TestRepeatedTextIsBilledOnce(t *testing.T) {
	for _, p := range []resume.Profile{{}, profile(t, "trtllm-llmapi"), profile(t, "trtllm-cumulative")} {
		s := resume.Open(p, resume.DefaultLimits(), []byte(`{"text_input":"a","streaming":true}`))
		for n := range 500 {
			if _, err := s.Event([]byte(`data: {"text_output":"` + strings.Repeat(" sea", n+1) + "\"}\n\n")); err != nil {
				t.Fatal(err)
			}
		}
		if got := s.Usage().Output; got != 500 {
			t.Errorf("profile %q: 500 tokens count as %d", p.Name, got)
		}
	}
}

func TestEnsembleIsAskedForCounts(t *testing.T) {
	p := profile(t, "trtllm")
	p.Counted = true
	for _, rest := range []string{`}`, `,"seed":1}`} {
		s := resume.Open(p, resume.DefaultLimits(), []byte(`{"text_input":"a","stream":true,"max_tokens":9`+rest))
		body := string(s.Body())
		out, _ := s.Event([]byte(`data: {"num_input_tokens":7,"num_output_tokens":3,"text_output":"b"}` + "\n\n"))
		if strings.Count(body, "return_num_") != 2 || string(out)+finish(t, s) != `data: {"text_output":"b"}`+"\n\n" || s.Usage().Total() != 10 {
			t.Errorf("sent %s, relayed %s and counted %+v", body, out, s.Usage())
		}
	}
}
