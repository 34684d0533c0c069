package floating
