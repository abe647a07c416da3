// Package roster lists the names that a region serves without a status of their own.
package roster

// MaxNames is the maximum number of models and LoRA adapters in one region.
const MaxNames = 8192
