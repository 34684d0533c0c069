FUZZ := a:FuzzRead
