package scaffold

import (
	"strings"
	"testing"
)

func TestDirectorWithAHostName(t *testing.T) {
	d := newDirectory(t)
	r := d.run(Change{Directors: []string{"ns1,host=A.lb.example.com.,region=us-east"}})
	if r.Spec.Serial != 2 || len(r.Spec.Directors[0].Addresses) > 0 || r.Spec.Contacts()[2].Gossip != "a.lb.example.com:7946" {
		t.Errorf("got %+v with the contacts %v", r.Spec, r.Spec.Contacts())
	}
	files := d.files()
	for name, wanted := range map[string][]string{
		"us-east/values.yaml":  {`hostname: "a.lb.example.com"`, `advertise: "a.lb.example.com:7946"`, `- {name: "a.lb.example.com"}`},
		"no/values.yaml":       {`"a.lb.example.com:7946"`},
		"dns/delegation.zone":  {"NS a.lb.example.com.", "NS ns2.inference.example.com."},
		"dns/route53/main.tf":  {`"a.lb.example.com."`},
		"dns/clouddns/main.tf": {`"a.lb.example.com."`},
	} {
		for _, want := range wanted {
			if !strings.Contains(files[name], want) || strings.Contains(files[name], "ns1.inference") {
				t.Errorf("%s lacks %s, or has the former name:\n%s", name, want, files[name])
			}
		}
	}
	for text, want := range map[string]string{
		"ns3,host=a.lb.example.com":                     "already used by",
		"ns3,host=b.lb.example.com,address=203.0.113.1": "either address= or host=",
		"ns3,host=ns3.inference.example.com":            "outside",
		"ns3,host=ns3":                                  "not a full name",
		"ns3,host=203.0.113.1":                          "write address=",
	} {
		d.fails(Change{Directors: []string{text}}, want)
	}
	d.fails(Change{Deploy: DeployJoin}, "a machine that joins needs address=")
}
