services:
  base:
    image: db
