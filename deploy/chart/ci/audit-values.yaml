audit: {enabled: true}
