
LM€„—MiEns1