# Replaces each description in the output of `kubectl explain` with a checksum.
function flush() {
    if (text == "") return
    fflush()
    command = "cksum | cut -d' ' -f1 | sed 's/^/    said: /'"
    printf "%s", text | command
    close(command)
    text = ""
}
/^     ?[^ ]/ && !/\t/ && !/^ *(enum:|<)/ { text = text $0 "\n"; next }
/^$/ && text != "" { text = text "\n"; next }
{ flush(); print }
END { flush() }
