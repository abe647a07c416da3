package director

import "testing"

func TestExpiredRegionIsTheLastChoice(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 40, 10, 0), model("rare", 40, 0, 0)).region("b", 9, model("llama", 40, 10, 0))
	in := w.probe("a", 0, 9).probe("b", 0, 9).inputs()
	for i := range in.Probes {
		in.Probes[i].Expired = in.Probes[i].Region == "a"
	}
	table, _ := planned(in, epoch)
	if common, rare := first(table, "llama", client(0, 1)), first(table, "rare", client(0, 1)); common != "b" || rare != "a" {
		t.Errorf("a client beside the expired region a gets llama from %s, and its own model from %s", common, rare)
	}
}
