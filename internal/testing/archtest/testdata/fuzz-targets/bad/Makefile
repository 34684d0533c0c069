FUZZ := a:FuzzReader b/a:FuzzRead
