# A boot loader that prints the text of the file `message` on the first serial port, and halts.
# It is an MBR if BIOS is defined, and otherwise an EFI program.

        .globl start
start:
.ifdef BIOS
        .code16
        xor %ax, %ax
        mov %ax, %ds
        mov $0x7c00 + message - start, %si
.else
        lea message(%rip), %rsi
.endif
        mov $0x3f8, %dx
        mov $end - message, %ecx
        cld
        rep outsb
        cli
halt:   hlt
        jmp halt
message:
        .incbin "message"
end:
