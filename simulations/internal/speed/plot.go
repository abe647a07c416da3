package speed

import (
	"fmt"
	"io"
	"strings"
)

// Plot dimensions in pixels.
const (
	plotWidth = 720
	barHeight = 18
	barLeft   = 280 // left edge of the bars
	barMost   = 360 // maximum bar length
	lineStep  = 26
	panelHead = 34
)

// Panel is a bar chart of one quantity.
type Panel struct {
	Title string
	Show  string  // printf format for values
	Goal  float64 // target line; the axis extends at least 10% past it
	Bars  []Bar
}

// Bar is a labelled value in a [Panel].
type Bar struct {
	Name  string
	Value float64
}

// Panels charts the engine's throughput and memory by fleet size, with its design targets.
func Panels(all []Figure) []Panel {
	fast := Panel{Title: "million requests per minute on two CPUs (target: 3)", Show: "%.2f", Goal: 3}
	large := Panel{Title: "peak memory in GiB, one simulation per CPU (target: 4)", Show: "%.2f", Goal: 4}
	for _, f := range all {
		name := fmt.Sprintf("%d regions, %d pods, %dk prefixes", f.Regions, f.Regions*f.Pods, f.Prefixes/1000)
		fast.Bars = append(fast.Bars, Bar{name, 2 * f.Busiest() / float64(f.Runs) / 1e6})
		large.Bars = append(large.Bars, Bar{name, float64(f.Peak) / (1 << 30)})
	}
	return []Panel{fast, large}
}

// Plot writes the panels as an SVG image.
func Plot(w io.Writer, panels []Panel) error {
	var b strings.Builder
	height := 0
	for _, p := range panels {
		height += p.height()
	}
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13">`+"\n", plotWidth, height)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="#fff"/>`+"\n", plotWidth, height)
	y := 0
	for _, p := range panels {
		p.draw(&b, y)
		y += p.height()
	}
	b.WriteString("</svg>\n")
	_, err := io.WriteString(w, b.String())
	return err
}

func (p *Panel) height() int { return panelHead + lineStep*len(p.Bars) + 10 }

func (p *Panel) draw(b *strings.Builder, y int) {
	most := p.Goal * 1.1
	for _, x := range p.Bars {
		most = max(most, x.Value)
	}
	long := func(v float64) int { return int(v / most * barMost) }
	fmt.Fprintf(b, `<text x="10" y="%d" font-weight="bold">%s</text>`+"\n", y+22, p.Title)
	top := y + panelHead
	for i, x := range p.Bars {
		at := top + i*lineStep
		fmt.Fprintf(b, `<text x="10" y="%d">%s</text>`, at+14, x.Name)
		fmt.Fprintf(b, `<rect x="%d" y="%d" width="%d" height="%d" fill="#4a7fb5"/>`, barLeft, at, long(x.Value), barHeight)
		fmt.Fprintf(b, `<text x="%d" y="%d">`+p.Show+"</text>\n", barLeft+long(x.Value)+6, at+14, x.Value)
	}
	x := barLeft + long(p.Goal)
	fmt.Fprintf(b, `<path d="M%d %dV%d" stroke="#b33" stroke-dasharray="4 3"/>`+"\n", x, top-4, top+lineStep*len(p.Bars)-4)
}
