#include "textflag.h"

#define FILL(value, x, y) \
	MOVL         $value, AX; \
	VMOVD        AX, x;      \
	VPBROADCASTB x, y

// func skipPlain(p []byte) int
TEXT ·skipPlain(SB), NOSPLIT, $0-32
	MOVQ p_base+0(FP), SI
	MOVQ p_len+8(FP), DX
	SUBQ $32, DX          // a step reads 33 bytes
	FILL(0x22, X4, Y4)    // quote
	FILL(0x5c, X5, Y5)    // backslash
	FILL(0x6e, X6, Y6)    // n
	FILL(0x1f, X7, Y7)    // the last control character
	XORL CX, CX

step:
	CMPQ      CX, DX
	JGE       done
	VMOVDQU   (SI)(CX*1), Y0
	VPCMPEQB  Y0, Y5, Y1
	VPCMPEQB  1(SI)(CX*1), Y6, Y2
	VPANDN    Y1, Y2, Y1           // backslashes that no n follows
	VPCMPEQB  Y0, Y4, Y2           // quotes
	VPMINUB   Y0, Y7, Y3
	VPCMPEQB  Y0, Y3, Y3           // control characters
	VPOR      Y1, Y2, Y1
	VPOR      Y1, Y3, Y1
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
	MOVQ CX, ret+24(FP)
	RET
