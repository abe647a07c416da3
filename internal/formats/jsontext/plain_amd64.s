#include "textflag.h"

#define FILL(value, x, y) \
	MOVL         $value, AX; \
	VMOVD        AX, x;      \
	VPBROADCASTB x, y

// escapable has the bytes \ / f n r t, each at the index of its low four bits. No other entry has its index there.
DATA  escapable<>+0(SB)/8, $0x00660074007200ff
DATA  escapable<>+8(SB)/8, $0x2f6e005c00000000
GLOBL escapable<>(SB), RODATA|NOPTR, $16

// CLASSIFY sets a bit for each of 32 bytes: in slashes for a backslash, in stops for a quote or a control
// character, and in valid for a quote or an escapable byte.
#define CLASSIFY(offset, slashes, stops, valid) \
	VMOVDQU   offset(SI)(CX*1), Y0; \
	VPCMPEQB  Y0, Y5, Y1;           \
	VPMOVMSKB Y1, slashes;          \
	VPCMPEQB  Y0, Y4, Y2;           \
	VPMINUB   Y0, Y7, Y3;           \
	VPCMPEQB  Y0, Y3, Y3;           \
	VPOR      Y2, Y3, Y3;           \
	VPMOVMSKB Y3, stops;            \
	VPSHUFB   Y0, Y6, Y1;           \
	VPCMPEQB  Y0, Y1, Y1;           \
	VPOR      Y2, Y1, Y1;           \
	VPMOVMSKB Y1, valid

#define JOIN(high, low) \
	SHLQ $32, high; \
	ORQ  high, low

// func skipPlain(p []byte) int
TEXT ·skipPlain(SB), NOSPLIT, $0-32
	MOVQ           p_base+0(FP), SI
	MOVQ           p_len+8(FP), DX
	SUBQ           $64, DX
	FILL(0x22, X4, Y4)                     // quote
	FILL(0x5c, X5, Y5)                     // backslash
	FILL(0x1f, X7, Y7)                     // the last control character
	VBROADCASTI128 escapable<>(SB), Y6
	MOVQ           $0xaaaaaaaaaaaaaaaa, R13 // the odd positions
	XORL           CX, CX
	XORL           DI, DI                   // 1 if the step's first byte is escaped

step:
	CMPQ CX, DX
	JGT  done
	CLASSIFY(0, R8, R9, R10)
	CLASSIFY(32, AX, BX, R11)
	JOIN(AX, R8)
	JOIN(BX, R9)
	JOIN(R11, R10)

	// In a run of backslashes, every other one escapes the next byte. Subtracting the runs from a pattern
	// of alternating bits finds those for all runs at once, whether they begin at an odd or an even position.
	MOVQ DI, BX
	NOTQ BX
	ANDQ R8, BX         // the backslashes, without one that the previous step has escaped
	LEAQ (BX)(BX*1), AX
	ORQ  R13, AX
	SUBQ BX, AX
	XORQ R13, AX        // the backslashes that escape, and the escaped bytes after their runs
	MOVQ R8, R11
	ORQ  DI, R11
	XORQ AX, R11        // the escaped bytes
	ANDQ R8, AX
	SHRQ $63, AX
	MOVQ AX, DI

	// Stop at an escaped byte that is not valid, or at any other that is a stop.
	NOTQ R10
	XORQ R9, R10
	ANDQ R11, R10
	XORQ R9, R10
	JNZ  found
	ADDQ $64, CX
	JMP  step

found:
	BSFQ R10, AX
	ADDQ AX, CX
	XORL DI, DI
	BTQ  AX, R11
	ADCQ $0, DI

done:
	SUBQ DI, CX // back to the start of an escape sequence
	VZEROUPPER
	MOVQ CX, ret+24(FP)
	RET

// bits has the bit of a Set's entry for each value of a byte's high four bits.
DATA  bits<>+0(SB)/8, $0x8040201008040201
DATA  bits<>+8(SB)/8, $0
GLOBL bits<>(SB), RODATA|NOPTR, $16

// func skipSet(p []byte, s *Set) int
TEXT ·skipSet(SB), NOSPLIT, $0-40
	MOVQ           s+24(FP), BX
	MOVQ           p_base+0(FP), SI
	MOVQ           p_len+8(FP), DX
	SUBQ           $32, DX
	FILL(0x0f, X4, Y4)
	VBROADCASTI128 (BX), Y5
	VBROADCASTI128 bits<>(SB), Y6
	VPXOR          Y7, Y7, Y7
	XORL           CX, CX

step:
	CMPQ      CX, DX
	JGT       done
	VMOVDQU   (SI)(CX*1), Y0
	VPSHUFB   Y0, Y5, Y1     // 0 for a byte of 128 or more
	VPSRLW    $4, Y0, Y2
	VPAND     Y2, Y4, Y2
	VPSHUFB   Y2, Y6, Y2
	VPAND     Y1, Y2, Y1
	VPCMPEQB  Y1, Y7, Y1
	VPMOVMSKB Y1, AX
	TESTL     AX, AX
	JNZ       found
	ADDQ      $32, CX
	JMP       step

found:
	BSFL AX, AX
	ADDQ AX, CX

done:
	VZEROUPPER
	MOVQ CX, ret+32(FP)
	RET
