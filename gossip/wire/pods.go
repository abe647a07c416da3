package wire

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// MaxPods is the maximum number of pods in a PODS record. A hundred pods with two models fit
// in a packet; larger records use a stream.
const MaxPods = 4096

// maxPodModels is the maximum number of models in a PODS record.
// An agent reports the models with the most requests.
const maxPodModels = 256

// PodLoad is an agent's in-flight request count on a pod identified by [PodHash].
type PodLoad struct {
	Pod      uint32
	Model    core.ModelName
	InFlight uint32
	// Starting and Prefill are as in [core.PodLoad].
	Starting, Prefill uint32
}

// PodHash returns the hash that identifies a pod in a PODS record.
func PodHash(id core.PodID) uint32 { return hash32(string(id)) }

// hash32 returns the 32-bit FNV-1a hash of name.
func hash32(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // never fails
	return h.Sum32()
}

// maxPrefixes bounds the prefix keys in one PODS payload, which then take 8 KiB.
const maxPrefixes = 1024

// prefillUnit is the unit in which prompt bytes are sent. A prompt of up to 8,000 tokens then takes
// one byte, so the report for a hundred busy pods still fits in a packet.
const (
	prefillUnit     = 256
	maxPrefillUnits = math.MaxUint32 / prefillUnit
)

// Hints holds the opaque numbers that accompany an agent's loads.
type Hints struct {
	Prefixes []uint64 // keys for the receivers' indexes of cached prompt prefixes; those beyond the first 1,024 are dropped
	Holdings []uint64 // the places that API keys hold
	Contexts []byte   // changes of the agent's conversations
}

// maxHoldings bounds the holdings in one PODS payload.
const maxHoldings = 1024

// EncodePods validates and encodes a PODS payload. Loads of pods whose hashes collide are
// summed. Only the 256 models with the most requests are included.
func EncodePods(region core.RegionID, loads []core.PodLoad, hints Hints) ([]byte, error) {
	loads = busiestModels(loads)
	m := &Pods{Region: string(region), Prefixes: hints.Prefixes[:min(len(hints.Prefixes), maxPrefixes)], Holdings: hints.Holdings, Contexts: hints.Contexts}
	for _, l := range loads {
		m.Models = append(m.Models, string(l.Model))
		m.Pods = append(m.Pods, PodHash(l.Pod))
	}
	slices.Sort(m.Models)
	slices.Sort(m.Pods)
	m.Models, m.Pods = slices.Compact(m.Models), slices.Compact(m.Pods)
	m.InFlight = make([]uint32, len(m.Pods)*len(m.Models))
	starting := make([]uint64, len(m.InFlight))
	prefill := make([]uint64, len(m.InFlight))
	for _, l := range loads {
		pod, _ := slices.BinarySearch(m.Pods, PodHash(l.Pod))
		model, _ := slices.BinarySearch(m.Models, string(l.Model))
		i := pod*len(m.Models) + model
		m.InFlight[i] = min(m.InFlight[i]+min(l.InFlight, MaxRequests), MaxRequests)
		starting[i] += uint64(l.Starting)
		prefill[i] += uint64(l.Prefill)
	}
	for i, n := range starting {
		if n > 0 {
			m.StartingAt = append(m.StartingAt, uint32(i))
			m.Starting = append(m.Starting, uint32(min(n, MaxRequests)))
			m.Prefill = append(m.Prefill, uint32(min((prefill[i]+prefillUnit-1)/prefillUnit, maxPrefillUnits)))
		}
	}
	return encode("pod loads", m, unlimited, checkPods)
}

// busiestModels returns the loads of the maxPodModels models with the most requests.
func busiestModels(loads []core.PodLoad) []core.PodLoad {
	if len(loads) <= maxPodModels {
		return loads
	}
	requests := map[core.ModelName]uint64{}
	for _, l := range loads {
		requests[l.Model] += uint64(l.InFlight)
	}
	if len(requests) <= maxPodModels {
		return loads
	}
	busierFirst := func(a, b core.ModelName) int {
		return cmp.Or(cmp.Compare(requests[b], requests[a]), cmp.Compare(a, b))
	}
	last := slices.SortedFunc(maps.Keys(requests), busierFirst)[maxPodModels-1]
	return slices.DeleteFunc(slices.Clone(loads), func(l core.PodLoad) bool { return busierFirst(l.Model, last) > 0 })
}

// DecodePods decodes a PODS payload and returns the region, its nonzero loads and the hints.
func DecodePods(b []byte) (core.RegionID, []PodLoad, Hints, error) {
	m, err := decode("pod loads", b, &Pods{}, MaxPayload, checkPods)
	if err != nil {
		return "", nil, Hints{}, err
	}
	var out []PodLoad
	for i, n := range m.GetInFlight() {
		if n == 0 {
			continue
		}
		models := len(m.GetModels())
		load := PodLoad{Pod: m.GetPods()[i/models], Model: core.ModelName(m.GetModels()[i%models]), InFlight: n}
		if j, found := slices.BinarySearch(m.GetStartingAt(), uint32(i)); found {
			load.Starting = m.GetStarting()[j]
			load.Prefill = min(m.GetPrefill()[j], maxPrefillUnits) * prefillUnit
		}
		out = append(out, load)
	}
	return core.RegionID(m.GetRegion()), out, Hints{Prefixes: m.GetPrefixes(), Holdings: m.GetHoldings(), Contexts: m.GetContexts()}, nil
}

func checkPods(m *Pods) error {
	if err := core.RegionID(m.GetRegion()).Validate(); err != nil {
		return fmt.Errorf("region: %w", err)
	}
	for _, name := range m.GetModels() {
		if err := checkModelName(name); err != nil {
			return err
		}
	}
	switch pods, models := len(m.GetPods()), len(m.GetModels()); {
	case models > maxPodModels:
		return fmt.Errorf("%d models, at most %d allowed", models, maxPodModels)
	case len(m.GetPrefixes()) > maxPrefixes:
		return fmt.Errorf("%d prompt prefixes, at most %d allowed", len(m.GetPrefixes()), maxPrefixes)
	case len(m.GetHoldings()) > maxHoldings:
		return fmt.Errorf("%d holdings of keys, at most %d allowed", len(m.GetHoldings()), maxHoldings)
	case pods > MaxPods:
		return fmt.Errorf("%d pods, at most %d allowed", pods, MaxPods)
	case len(m.GetInFlight()) != pods*models:
		return fmt.Errorf("%d loads for %d pods and %d models, want one per pod and model", len(m.GetInFlight()), pods, models)
	case len(m.GetStarting()) != len(m.GetStartingAt()), len(m.GetPrefill()) != len(m.GetStartingAt()), !ascends(m.GetStartingAt()):
		return fmt.Errorf("starting streams need ascending indexes, each with one count and one prompt size")
	case !ascends(m.GetModels()) || !ascends(m.GetPods()):
		return fmt.Errorf("model names or pod hashes are not in order; they must be strictly ascending")
	case slices.ContainsFunc(m.GetInFlight(), func(n uint32) bool { return n > MaxRequests }):
		return fmt.Errorf("more than %d requests on a pod", MaxRequests)
	}
	return nil
}

// ascends reports whether all is strictly increasing.
func ascends[T cmp.Ordered](all []T) bool {
	for i := 1; i < len(all); i++ {
		if all[i] <= all[i-1] {
			return false
		}
	}
	return true
}
