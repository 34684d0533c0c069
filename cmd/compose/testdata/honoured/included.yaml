services:
  included:
    image: ${IMAGE:-default}
    volumes: [./state:/state]
