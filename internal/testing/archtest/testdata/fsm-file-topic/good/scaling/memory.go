package scaling
