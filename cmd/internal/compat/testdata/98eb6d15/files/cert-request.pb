
ßcŒUqMLns1