package regions

// TTFTCurve is a model's time to first token (TTFT) in one region, at up to three typical prompt sizes in
// ascending order. It excludes time spent in queues, so it describes the pods and not their load. Unused
// points are zero.
type TTFTCurve [3]TTFTPoint

// TTFTPoint is the typical TTFT of prompts of about one size.
type TTFTPoint struct {
	Bytes uint32 `json:"Bytes"` // uncached prompt size
	TTFT  Micros `json:"TTFT"`
}

// likeSizes is the largest ratio between the sizes of two prompts that are compared. Beyond it, TTFT is
// not proportional enough to size: attention is quadratic, and long prompts are more often cached.
const likeSizes = 4

// Versus returns the mean TTFT of c's prompts, and the most that other would take for the same prompts.
// It leaves out the sizes for which other has no like prompts. Both results are zero if that is all of them.
func (c *TTFTCurve) Versus(other *TTFTCurve) (own, theirs Micros) {
	var points Micros
	for _, p := range c {
		if bound := other.upperBound(p.Bytes); bound > 0 && p.TTFT > 0 {
			own += p.TTFT
			theirs += bound
			points++
		}
	}
	if points == 0 {
		return 0, 0
	}
	return own / points, theirs / points
}

// Mean returns the mean TTFT of the curve's prompts, or 0 if it is empty.
func (c *TTFTCurve) Mean() Micros {
	own, _ := c.Versus(c)
	return own
}

// upperBound returns the longest TTFT that the curve allows for a prompt size, or 0 if it has no like
// prompts. A prompt takes no longer than a larger one, and at most proportionally longer than a smaller one.
func (c *TTFTCurve) upperBound(bytes uint32) Micros {
	var least Micros
	for _, p := range c {
		size, known := int64(bytes), int64(p.Bytes)
		if known == 0 || size > likeSizes*known || known > likeSizes*size {
			continue
		}
		bound := p.TTFT + p.TTFT*Micros(max(0, size-known)*int64(Whole)/known)/Micros(Whole)
		if least == 0 || bound < least {
			least = bound
		}
	}
	return least
}

// faster reports whether c is known, and other is unknown or takes more time per byte.
func (c *TTFTCurve) faster(other *TTFTCurve) bool {
	own, theirs := c.perMegabyte(), other.perMegabyte()
	return own != 0 && (theirs == 0 || own < theirs)
}

// perMegabyte returns the curve's mean TTFT per million prompt bytes, or 0 for an empty curve.
func (c *TTFTCurve) perMegabyte() Micros {
	var took, bytes Micros
	for _, p := range c {
		took += p.TTFT
		bytes += Micros(p.Bytes)
	}
	if bytes == 0 {
		return 0
	}
	return max(1, took*1_000_000/bytes)
}
