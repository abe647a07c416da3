package accessfile

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// settings collects the settings of an item that are not zero, each as "name: value".
type settings []string

func (s *settings) text(name, value string) {
	if value != "" {
		*s = append(*s, fmt.Sprintf("%s: %q", name, value))
	}
}

func (s *settings) number(name string, value int) {
	if value != 0 {
		*s = append(*s, fmt.Sprintf("%s: %d", name, value))
	}
}

func (s *settings) millionths(name string, value int64) {
	*s = append(*s, name+": "+strconv.FormatFloat(float64(value)/1e6, 'f', -1, 64))
}

func (s *settings) list(name string, values []string) {
	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = strconv.Quote(value)
	}
	if len(values) > 0 {
		*s = append(*s, fmt.Sprintf("%s: [%s]", name, strings.Join(quoted, ", ")))
	}
}

func (s *settings) writeItem(b *strings.Builder) {
	b.WriteString("- " + strings.Join(*s, "\n  ") + "\n")
}

func writeName(b *strings.Builder, n *zonerules.Name) {
	var s settings
	s.text("name", n.Label)
	s.text("model", string(n.Model))
	s.text("policy", n.Policy)
	s.list("only", strict.Names[string](n.Only))
	s.list("geographies", n.Geographies)
	s.list("cnames", n.CNAMEs)
	s.number("answers", n.Places)
	s.writeItem(b)
}

func writePolicy(b *strings.Builder, p *zonerules.Policy) {
	var s settings
	s.text("name", p.Name)
	s.text("kind", string(p.Kind))
	if p.Standby != 0 {
		s.millionths("standby", p.Standby)
	}
	s = append(s, "to:")
	for _, to := range p.To {
		var choice settings
		choice.text("region", string(to.Region))
		choice.text("policy", to.Policy)
		choice.number("weight", to.Weight)
		choice.number("bias", to.Bias)
		choice.list("places", to.Places)
		if to.Price != 0 {
			choice.text("price", to.Price.Duration().String())
		}
		s = append(s, "- {"+strings.Join(choice, ", ")+"}")
	}
	s.writeItem(b)
}

func writeNetwork(b *strings.Builder, n *zonerules.Network) {
	var s settings
	s.text("cidr", n.Prefix.String())
	s.text("country", n.Country)
	s.text("location", n.Place)
	if n.Country == "" && n.Place == "" {
		s.millionths("lat", int64(n.Location.Lat))
		s.millionths("lon", int64(n.Location.Lon))
	}
	s.writeItem(b)
}
